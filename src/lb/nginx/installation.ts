import { dirname, isAbsolute, resolve } from "node:path";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import {
  listChildProcesses,
  listProcesses,
  type ProcessEntry,
  readProcessArgs,
  readProcessEntry,
  readProcessLink,
  sharesRootDirectory,
} from "../../system/processes.js";
import type { NginxConfig } from "../config/config.js";
import { CachedFile, nodeFileSystem, resolveSymlinks } from "../file/disk.js";
import { runProgram } from "../run-program.js";
import { isFileLoadedBy } from "./includes.js";

/** The paths and master process of an nginx installation. */
export interface NginxInstallation {
  readonly binary: string;
  readonly mainFile: string;
  /** PID of the master if it is visible, otherwise the path of its PID file. */
  readonly master: number | string;
  /** Path of the error log, or undefined if nginx does not log to a file. */
  readonly errorLog: string | undefined;
}

/** The compile-time default paths of an nginx binary. */
interface BuildDefaults {
  readonly prefix: string;
  readonly mainFile: string;
  readonly pidFile: string;
  readonly errorLog: string;
}

/** An nginx worker process. {@link id} distinguishes it from a later process with the same PID. */
export interface NginxWorker {
  readonly pid: number;
  readonly id: string;
  /** Whether this is an old worker that is only finishing its connections. */
  readonly isShuttingDown: boolean;
}

/** The master and workers of a running nginx. */
export interface NginxProcesses {
  readonly master: Pick<NginxWorker, "pid" | "id">;
  readonly workers: readonly NginxWorker[];
}

/**
 * Finds the main file, the master and the error log. The sources, in order of precedence, are
 * gossipd's configuration, the running nginx's command line, the main file and the compile-time
 * defaults. `text` is the contents of `file`.
 */
export async function findNginxInstallation(
  config: Partial<Omit<NginxConfig, "kind">>,
  file: string,
  text: string,
  launch: NginxLaunchInfo,
  timeout: Millis,
): Promise<NginxInstallation> {
  const binary = config.binary ?? launch.program ?? "nginx";
  const build = await getBuildDefaults(binary, timeout);
  const isMain = /^\s*events\s*\{/m.test(text);
  const mainFile = config.mainFile ?? (isMain ? file : (launch.mainFile ?? build?.mainFile));
  if (mainFile === undefined) {
    throw new OperatorError(
      `cannot find nginx's main config file: ${file} has no events block and ${binary} does not report a path; set "main_file"`,
    );
  }
  const main = mainFile === file ? text : (await new CachedFile(mainFile).read())?.text;
  if (main === undefined) throw new OperatorError(`${mainFile} does not exist`);
  const prefix = build?.prefix ?? dirname(mainFile);
  const inPrefix = (path: string): string => (isAbsolute(path) ? path : resolve(prefix, path));
  const log = findDirectiveValue(main, "error_log") ?? build?.errorLog ?? "stderr";
  const errorLog = /^(stderr$|syslog:|memory:)/.test(log) ? undefined : inPrefix(log);
  if (config.pidFile === undefined && launch.process !== undefined) {
    return { binary, mainFile, master: launch.process.pid, errorLog };
  }
  const pidFile = config.pidFile ?? findDirectiveValue(main, "pid") ?? build?.pidFile;
  if (pidFile === undefined) {
    throw new OperatorError(`${mainFile} has no pid directive; set "pid_file"`);
  }
  return { binary, mainFile, master: inPrefix(pidFile), errorLog };
}

/** Returns the first argument of the first directive `name` that starts a line. */
function findDirectiveValue(text: string, name: string): string | undefined {
  const [, bare, quoted] =
    new RegExp(`^[ \\t]*${name}\\s+(?:([^\\s;"']+)|["']([^"']*)["'])`, "m").exec(text) ?? [];
  return bare ?? quoted;
}

/** Caches the result of `nginx -V` per binary. */
const builds = new Map<string, Promise<BuildDefaults | undefined>>();

async function getBuildDefaults(
  binary: string,
  timeout: Millis,
): Promise<BuildDefaults | undefined> {
  const build = builds.get(binary) ?? readBuildDefaults(binary, timeout);
  builds.set(binary, build);
  // Do not cache a failure, because nginx may be installed later.
  build.catch(() => builds.delete(binary));
  return build;
}

/**
 * Parses the output of `nginx -V`. Returns undefined if it is unusable, and throws OperatorError if
 * the binary does not exist.
 */
async function readBuildDefaults(
  binary: string,
  timeout: Millis,
): Promise<BuildDefaults | undefined> {
  const result = await runProgram([binary, "-V"], { timeout });
  if (result.missing)
    throw new OperatorError(`${result.failure}; install nginx or set "binary" to its path`);
  const option = (name: string): string | undefined =>
    new RegExp(`--${name}=('[^']*'|\\S+)`).exec(result.output)?.[1]?.replaceAll("'", "");
  const prefix = option("prefix") ?? "/usr/local/nginx";
  if (result.failure !== undefined || !result.output.includes("nginx")) return undefined;
  return {
    prefix,
    mainFile: resolve(prefix, option("conf-path") ?? "conf/nginx.conf"),
    pidFile: resolve(prefix, option("pid-path") ?? "logs/nginx.pid"),
    errorLog: option("error-log-path") ?? resolve(prefix, "logs/error.log"),
  };
}

/** The launch details of a running nginx that affect how its config is interpreted. */
export interface NginxLaunchInfo {
  /** The master process, or undefined if none was found. */
  readonly process: ProcessEntry | undefined;
  /** Path of the executable, or undefined if it has been replaced since launch. */
  readonly program: string | undefined;
  /** Path of the main config file, or undefined if unknown. */
  readonly mainFile: string | undefined;
}

/** Finds the running nginx whose main file is `file` or includes it. */
export async function findNginxLaunchInfo(file: string, timeout: Millis): Promise<NginxLaunchInfo> {
  const wanted = await resolveSymlinks(nodeFileSystem, file);
  for (const entry of await listProcesses()) {
    const launch = await inspectMaster(entry, timeout);
    if (launch?.mainFile && (await isFileLoadedBy(launch.mainFile, wanted).catch(() => false)))
      return launch;
  }
  return { process: undefined, program: undefined, mainFile: undefined };
}

/**
 * Returns the launch details of a process, or undefined unless it is an nginx master that shares
 * our file system.
 */
async function inspectMaster(process: ProcessEntry, timeout: Millis) {
  if (!process.name.startsWith("nginx")) return undefined;
  const { pid } = process;
  const title = (await readProcessTitle(pid)) ?? "";
  // The process title contains the command line: `nginx: master process /usr/sbin/nginx -c
  // /srv/nginx.conf`.
  const [, args] = /^nginx: master process \S+(.*)/.exec(title) ?? [];
  const [program, sharesFileSystem] = await Promise.all([
    readProcessLink(pid, "exe"),
    sharesRootDirectory(pid),
  ]);
  if (args === undefined || sharesFileSystem !== true) return undefined;
  const option = (letter: string): string | undefined =>
    new RegExp(` -${letter} ?(\\S+)`).exec(args)?.[1];
  const build = await readBuildDefaults(program ?? "nginx", timeout).catch(() => undefined);
  const prefix = resolve(build?.prefix ?? "/", option("p") ?? "");
  const configArg = option("c");
  const mainFile = configArg === undefined ? build?.mainFile : resolve(prefix, configArg);
  return { process, program, mainFile };
}

export function filterActiveWorkers(workers: readonly NginxWorker[]): readonly NginxWorker[] {
  return workers.filter(({ isShuttingDown }) => !isShuttingDown);
}

/** Returns the master and its workers, or undefined if `master` does not exist or is not nginx. */
export async function findNginxProcesses(master: number): Promise<NginxProcesses | undefined> {
  const [title, entry] = await Promise.all([readProcessTitle(master), readProcessEntry(master)]);
  // The PID may have been reused.
  if (entry === undefined || !title?.includes("nginx")) return undefined;
  const workers: NginxWorker[] = [];
  for (const { pid, id } of await listChildProcesses(master)) {
    const childTitle = await readProcessTitle(pid);
    // Only workers count. Skip the cache manager and loader, a new master, and children that have
    // not set their process title yet.
    if (!childTitle?.startsWith("nginx: worker process")) continue;
    workers.push({ pid, id, isShuttingDown: childTitle.includes("shutting down") });
  }
  return { master: { pid: master, id: entry.id }, workers };
}

async function readProcessTitle(pid: number): Promise<string | undefined> {
  return (await readProcessArgs(pid))?.join(" ");
}
