import { readdir, stat } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { type Instant, minutes } from "../../base/units.js";
import type { Environment } from "../../system/process-group.js";
import {
  listProcesses,
  type ProcessEntry,
  readProcessArgs,
  readProcessEnvironment,
  readProcessLink,
  sharesRootDirectory,
} from "../../system/processes.js";
import { readTextAnyEncoding } from "../../system/read-text.js";
import { CachedFile } from "../file/disk.js";
import { ProcessLocator } from "../process-locator.js";
import { buildDebianCommandLine, parseEnvironmentFile, parseHaproxyArgs } from "./command-line.js";
import {
  buildConditionScript,
  findTakenBranches,
  type TakenBranches,
} from "./conditional-blocks.js";
import type { HaproxyConfigContext } from "./parsed-config.js";
import { isHaproxyProcess } from "./process-table.js";

/**
 * How HAProxy was launched, which determines how its config is interpreted and how it can be
 * controlled.
 *
 * Paths are as seen from this process, even if HAProxy runs in another container.
 */
export interface HaproxyLaunchInfo {
  /**
   * The process that loads the config (the master, if there is one), or undefined if none is
   * visible.
   */
  readonly process: ProcessEntry | undefined;
  /** Path of the executable, or undefined if it is unknown or in another container. */
  readonly program?: string | undefined;
  /** Working directory, against which relative paths are resolved. */
  readonly directory: string;
  /** The config files and directories, in load order. */
  readonly configurations: readonly string[];
  /** The other arguments that affect whether a config is valid, such as `-dr` or `-L NAME`. */
  readonly flags: readonly string[];
  readonly masterSocket?: string | undefined;
  readonly pidFile?: string | undefined;
  readonly variables: Environment;
}

/**
 * Environment variables that a master passes to itself on re-exec. They would make `haproxy -c`
 * behave like a master.
 */
const reexecVariables = /^HAPROXY_(MWORKER_|PROCESSES$|LOAD_SUCCESS$)/;

/**
 * Finds how the HAProxy that loads `file` was launched. If none is running, assumes the defaults of
 * the Debian package.
 */
export async function findHaproxyLaunchInfo(file: string): Promise<HaproxyLaunchInfo> {
  const loads = async (launchInfo: HaproxyLaunchInfo) =>
    (await listConfigFiles(launchInfo, file)).own >= 0;
  const all = (await listProcesses()).filter(isHaproxyProcess);
  const pids = new Set(all.map(({ pid }) => pid));
  for (const process of all.filter(({ ppid }) => !pids.has(ppid))) {
    const launchInfo = await inspectProcess(process);
    if (launchInfo !== undefined && (await loads(launchInfo))) return launchInfo;
  }
  const debian = await readDebianLaunchInfo();
  return (await loads(debian)) ? debian : createDefaultLaunchInfo(file);
}

/** Returns the fallback launch details, which assume that HAProxy loads only `file`. */
function createDefaultLaunchInfo(file: string): HaproxyLaunchInfo {
  const directory = process.cwd();
  const variables = process.env;
  return { process: undefined, directory, configurations: [file], flags: [], variables };
}

/** Returns all config files in load order. `own` is the index of `file` among them, or -1. */
async function listConfigFiles({ configurations }: HaproxyLaunchInfo, file: string) {
  const expanded = configurations.map((path) => (path === file ? [path] : expandConfigPath(path)));
  const files = (await Promise.all(expanded)).flat();
  const matches = await Promise.all(files.map((path) => isSameFile(path, file)));
  return { files, own: matches.indexOf(true) };
}

/**
 * Reads the launch details of a process. Returns undefined if it has exited or has no command line.
 */
async function inspectProcess(entry: ProcessEntry): Promise<HaproxyLaunchInfo | undefined> {
  const { pid } = entry;
  const [args, cwd = "/", program, sharesFileSystem = true, variables = process.env] =
    await Promise.all([
      readProcessArgs(pid),
      readProcessLink(pid, "cwd"),
      readProcessLink(pid, "exe"),
      sharesRootDirectory(pid),
      readProcessEnvironment(pid),
    ]);
  // Ignore short-lived `haproxy -c` processes.
  if (args === undefined || args.includes("-c")) return undefined;
  // Files in another container are reached through /proc/PID.
  const mounts = sharesFileSystem
    ? { root: "", directory: cwd }
    : { root: `/proc/${pid}/root`, directory: `/proc/${pid}/cwd` };
  const inherited = Object.entries(variables).filter(([name]) => !reexecVariables.test(name));
  const paths = resolveLaunchPaths(args.slice(1), mounts, true);
  // A master sets this variable after it has started, so it is defined at every reload.
  if (paths.flags.includes("-W")) inherited.push(["HAPROXY_MWORKER", "1"]);
  return {
    ...paths,
    process: entry,
    program: sharesFileSystem ? program : undefined,
    variables: Object.fromEntries(inherited),
  };
}

async function readDebianLaunchInfo(): Promise<HaproxyLaunchInfo> {
  const settings = parseEnvironmentFile(
    await readTextAnyEncoding("/etc/default/haproxy").catch(() => ""),
  );
  const launchInfo = resolveLaunchPaths(buildDebianCommandLine(settings), {
    root: "",
    directory: "/",
  });
  const hasMaster = await stat(launchInfo.masterSocket ?? "").catch(() => undefined);
  const masterSocket = hasMaster && launchInfo.masterSocket;
  return {
    ...launchInfo,
    masterSocket,
    process: undefined,
    variables: { ...process.env, ...settings },
  };
}

/**
 * Resolves the paths in a command line. `mounts` gives the process's root and working directory as
 * seen from this process. A running process has already changed to the directory given by `-C`.
 */
function resolveLaunchPaths(
  args: readonly string[],
  mounts: { root: string; directory: string },
  isRunning = false,
) {
  const line = parseHaproxyArgs(args);
  const resolveIn = (directory: string, path: string): string =>
    isAbsolute(path) ? mounts.root + path : join(directory, path);
  const { folder = "" } = line;
  const directory = resolveIn(mounts.directory, isRunning && !isAbsolute(folder) ? "" : folder);
  const resolvePath = (path: string): string => resolveIn(directory, path);
  return {
    directory,
    flags: line.flags,
    configurations: line.configurations.map(resolvePath),
    masterSocket: line.masterSocket && resolvePath(line.masterSocket),
    pidFile: line.pidFile && resolvePath(line.pidFile),
  };
}

/** Expands a config directory as HAProxy does: its `*.cfg` files, sorted and without dotfiles. */
async function expandConfigPath(path: string): Promise<readonly string[]> {
  const names = await readdir(path).catch(() => undefined);
  if (names === undefined) return [path];
  const loaded = names.filter((name) => name.endsWith(".cfg") && !name.startsWith("."));
  return loaded.sort().map((name) => join(path, name));
}

async function isSameFile(a: string, b: string): Promise<boolean> {
  if (a === b) return true;
  const [first, second] = await Promise.all([a, b].map((path) => stat(path).catch(() => {})));
  return first !== undefined && first.dev === second?.dev && first.ino === second.ino;
}

interface Evaluation {
  readonly texts: readonly string[];
  readonly inputs: { readonly script: string | undefined };
  readonly result: Promise<TakenBranches | undefined> | undefined;
  /** Delay before a failed evaluation is retried. */
  readonly retryAt: Instant;
}

/**
 * Tracks how HAProxy was launched and which other config files it loads, and detects changes to
 * either.
 */
export class HaproxyLaunchWatcher {
  /** The launch details as of the last {@link refresh}. */
  launch: HaproxyLaunchInfo;
  /**
   * The config context as of the last {@link refresh}. The object is replaced only when its
   * contents change.
   */
  context: HaproxyConfigContext = { before: [], after: [], variables: process.env };
  readonly file: string;
  readonly #locator: ProcessLocator<HaproxyLaunchInfo>;
  #files: readonly CachedFile[] = [];
  #managedIndex = 0;
  readonly #now: () => Instant;
  readonly #binary: string | undefined;
  /** The inputs and the result of the last evaluation of the conditional blocks. */
  #evaluation: Evaluation | undefined;

  /** `binary` is the configured HAProxy binary, if any. */
  constructor(file: string, now: () => Instant, binary?: string) {
    this.file = file;
    this.#now = now;
    this.#binary = binary;
    this.#locator = new ProcessLocator(() => findHaproxyLaunchInfo(file), now);
    this.launch = createDefaultLaunchInfo(file);
  }

  /** Returns all config files in load order, with `staged` substituted for the managed file. */
  filesWith(staged: string): readonly string[] {
    return this.#files.map(({ path }, index) => (index === this.#managedIndex ? staged : path));
  }

  async refresh(): Promise<void> {
    this.launch = await this.#locator.find();
    const { files, own } = await listConfigFiles(this.launch, this.file);
    // If the managed file was removed, keep its position in the list.
    if (own >= 0 || this.#files.length === 0) {
      this.#managedIndex = Math.max(own, 0);
      const known = new Map(this.#files.map((cached) => [cached.path, cached]));
      this.#files = files.map((path) => known.get(path) ?? new CachedFile(path));
    }
    // Unreadable files are ignored here, because `haproxy -c` reports them.
    const readOrEmpty = async (cached: CachedFile) =>
      (await cached.read().catch(() => undefined))?.text ?? "";
    const contents = await Promise.all(this.#files.map(readOrEmpty));
    const context = {
      before: contents.slice(0, this.#managedIndex),
      after: contents.slice(this.#managedIndex + 1),
      variables: this.launch.variables,
      directory: this.launch.directory,
      branches: await this.#evaluateConditions(contents),
    };
    if (!isDeepStrictEqual(context, this.context)) this.context = context;
  }

  /**
   * Resets the backoff of the process search. Call this when the serving process changes, because
   * it may have been launched differently.
   */
  resetBackoff(): void {
    this.#locator.resetBackoff();
  }

  /** Asks HAProxy which branches it takes, unless the conditions and the launch are unchanged. */
  async #evaluateConditions(texts: readonly string[]): Promise<TakenBranches | undefined> {
    const last = this.#evaluation;
    const { directory: cwd, flags, program, variables: env } = this.launch;
    const script = isDeepStrictEqual(last?.texts, texts)
      ? last?.inputs.script
      : buildConditionScript(texts);
    const command = [this.#binary ?? program ?? "haproxy", "-c", ...flags];
    const inputs = { script, command, cwd, env };
    if (last !== undefined && isDeepStrictEqual(last.inputs, inputs)) {
      this.#evaluation = { ...last, texts };
      const result = await last.result;
      if (result !== undefined || this.#now() < last.retryAt) return result;
    }
    const result =
      script === undefined ? undefined : findTakenBranches(script, command, { cwd, env });
    this.#evaluation = { texts, inputs, result, retryAt: this.#now() + minutes(1) };
    return await result;
  }
}
