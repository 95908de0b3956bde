import { readdir, readFile, stat } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Instant } from "../../base/units.js";
import type { Environment } from "../../system/process-group.js";
import {
  listProcesses,
  type ProcessEntry,
  readProcessArgs,
  readProcessEnvironment,
  readProcessLink,
  sharesRootDirectory,
} from "../../system/processes.js";
import { CachedFile } from "../file/disk.js";
import { ProcessLocator } from "../process-locator.js";
import { type HaproxyConfigContext, parseUnixSocketPath } from "./parsed-config.js";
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
  readonly masterSocket?: string | undefined;
  readonly pidFile?: string | undefined;
  readonly variables: Environment;
}

/**
 * Environment variables that a master passes to itself on re-exec. They would make `haproxy -c`
 * behave like a master.
 */
const reexecVariables = /^HAPROXY_(MWORKER|PROCESSES$|LOAD_SUCCESS$)/;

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
  return { process: undefined, directory, configurations: [file], variables: process.env };
}

/** Returns all config files in load order. `own` is the index of `file` among them, or -1. */
async function listConfigFiles({ configurations }: HaproxyLaunchInfo, file: string) {
  const files = (await Promise.all(configurations.map(expandConfigPath))).flat();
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
  return {
    ...resolveLaunchPaths(args.slice(1), mounts),
    process: entry,
    program: sharesFileSystem ? program : undefined,
    variables: Object.fromEntries(inherited),
  };
}

async function readDebianLaunchInfo(): Promise<HaproxyLaunchInfo> {
  const settings = parseEnvironmentFile(
    await readFile("/etc/default/haproxy", "utf8").catch(() => ""),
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
 * seen from this process.
 */
function resolveLaunchPaths(args: readonly string[], mounts: { root: string; directory: string }) {
  const line = parseHaproxyArgs(args);
  const resolveIn = (directory: string, path: string): string =>
    isAbsolute(path) ? mounts.root + path : join(directory, path);
  const directory = resolveIn(mounts.directory, line.folder ?? "");
  const resolvePath = (path: string): string => resolveIn(directory, path);
  return {
    directory,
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

/** Command-line options that take an argument. */
const optionsWithValue = new Set(["-C", "-L", "-N", "-S", "-cc", "-f", "-m", "-n", "-p", "-x"]);

/** Parses HAProxy's command-line arguments (management guide, section 3). */
export function parseHaproxyArgs(args: readonly string[]) {
  const configurations: string[] = [];
  const last = new Map<string, string>();
  const rest = args.values();
  for (const word of rest) {
    if (word === "--") configurations.push(...rest);
    // The PIDs that follow -sf and -st do not look like options, so they are ignored.
    const value = optionsWithValue.has(word) ? rest.next().value : undefined;
    if (value === undefined) continue;
    if (word === "-f") configurations.push(value);
    else last.set(word, value);
  }
  const socket = last.get("-S")?.split(",")[0];
  return {
    configurations,
    folder: last.get("-C"),
    masterSocket: socket && parseUnixSocketPath(socket),
    pidFile: last.get("-p"),
  };
}

/**
 * Returns the command line of Debian's systemd unit with the overrides from `/etc/default/haproxy`.
 * Used while HAProxy is not running.
 */
export function buildDebianCommandLine(
  settings: Readonly<Record<string, string>>,
): readonly string[] {
  const {
    CONFIG = "/etc/haproxy/haproxy.cfg",
    PIDFILE = "/run/haproxy.pid",
    EXTRAOPTS = "-S /run/haproxy-master.sock",
  } = settings;
  return ["-f", CONFIG, "-p", PIDFILE, ...EXTRAOPTS.split(/\s+/).filter(Boolean)];
}

/** Parses the subset of systemd's `EnvironmentFile=` syntax that is commonly used for HAProxy. */
export function parseEnvironmentFile(text: string): Readonly<Record<string, string>> {
  const pairs = text.split(/\r?\n/).flatMap((line) => {
    const [, name, value = ""] = /^\s*(?:export\s+)?([A-Za-z_]\w*)=(.*?)\s*$/.exec(line) ?? [];
    if (name === undefined) return [];
    return [[name, value.replace(/^(["'])(.*)\1$/, "$2")] as const];
  });
  return Object.fromEntries(pairs);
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

  constructor(file: string, now: () => Instant) {
    this.file = file;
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
    const contents = await Promise.all(
      this.#files.map((cached, index) => (index === this.#managedIndex ? "" : readOrEmpty(cached))),
    );
    const context = {
      before: contents.slice(0, this.#managedIndex),
      after: contents.slice(this.#managedIndex + 1),
      variables: this.launch.variables,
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
}
