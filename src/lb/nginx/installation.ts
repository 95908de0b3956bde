import { dirname, isAbsolute, resolve } from "node:path";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import {
  allProcesses,
  argumentsOf,
  childrenOf,
  entryOf,
  linkOf,
  type ProcessEntry,
  sharesPaths,
} from "../../system/processes.js";
import type { NginxConfig } from "../config/config.js";
import { behindLinks, KnownText, realDisk } from "../file/disk.js";
import { runProgram } from "../run-program.js";
import { loadsFile } from "./includes.js";

/** Where an nginx has its things. */
export interface Installation {
  readonly binary: string;
  readonly mainFile: string;
  /** Its master, where that is seen; otherwise the file with its number. */
  readonly master: number | string;
  /** undefined: it logs elsewhere. */
  readonly errorLog: string | undefined;
}

/** What an nginx was built with. */
interface Build {
  readonly prefix: string;
  readonly mainFile: string;
  readonly pidFile: string;
  readonly errorLog: string;
}

/** A process of nginx, told apart from a later one with the same number by {@link id}. */
export interface Worker {
  readonly pid: number;
  readonly id: string;
  /** A configuration that was replaced: it only finishes what it began. */
  readonly finishes: boolean;
}

/** The processes of an nginx that runs. */
export interface NginxProcesses {
  readonly master: Pick<Worker, "pid" | "id">;
  readonly workers: readonly Worker[];
}

/**
 * Finds the main file, the master and the error log: as configured, as the nginx was started that runs, as the
 * main file says, or as the program was built. `text` is the content of `file`.
 */
export async function findInstallation(
  config: Partial<Omit<NginxConfig, "kind">>,
  file: string,
  text: string,
  start: NginxStart,
  timeout: Millis,
): Promise<Installation> {
  const binary = config.binary ?? start.program ?? "nginx";
  const build = await knownBuild(binary, timeout);
  const isMain = /^\s*events\s*\{/m.test(text);
  const mainFile = config.mainFile ?? (isMain ? file : (start.mainFile ?? build?.mainFile));
  if (mainFile === undefined) {
    throw new OperatorError(
      `${file} has no events block, so it is not nginx's main file, and ${binary} does not tell where that is: set main_file`,
    );
  }
  const main = mainFile === file ? text : (await new KnownText(mainFile).read())?.text;
  if (main === undefined) throw new OperatorError(`there is no file ${mainFile}`);
  const prefix = build?.prefix ?? dirname(mainFile);
  const inPrefix = (path: string): string => (isAbsolute(path) ? path : resolve(prefix, path));
  const log = directive(main, "error_log") ?? build?.errorLog ?? "stderr";
  const errorLog = /^(stderr$|syslog:|memory:)/.test(log) ? undefined : inPrefix(log);
  if (config.pidFile === undefined && start.process !== undefined) {
    return { binary, mainFile, master: start.process.pid, errorLog };
  }
  const pidFile = config.pidFile ?? directive(main, "pid") ?? build?.pidFile;
  if (pidFile === undefined) {
    throw new OperatorError(`${mainFile} does not say where the pid file is: set pid_file`);
  }
  return { binary, mainFile, master: inPrefix(pidFile), errorLog };
}

/** The first word after a directive, if it begins a line. */
function directive(text: string, name: string): string | undefined {
  const [, bare, quoted] =
    new RegExp(`^[ \\t]*${name}\\s+(?:([^\\s;"']+)|["']([^"']*)["'])`, "m").exec(text) ?? [];
  return bare ?? quoted;
}

/** By program: its answer stays the same until it is replaced. */
const builds = new Map<string, Promise<Build | undefined>>();

async function knownBuild(binary: string, timeout: Millis): Promise<Build | undefined> {
  const build = builds.get(binary) ?? readBuild(binary, timeout);
  builds.set(binary, build);
  // It may be installed later.
  build.catch(() => builds.delete(binary));
  return build;
}

/** `nginx -V`; undefined if it tells nothing. Throws OperatorError if there is no such program. */
async function readBuild(binary: string, timeout: Millis): Promise<Build | undefined> {
  const result = await runProgram([binary, "-V"], { timeout });
  if (result.missing) throw new OperatorError(`${result.failure}: set binary`);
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

/** How a running nginx was started, as far as that changes what a file means. */
export interface NginxStart {
  /** Its master; undefined: none was found. */
  readonly process: ProcessEntry | undefined;
  /** undefined: another one is in its place by now. */
  readonly program: string | undefined;
  /** Its main file; undefined: not known. */
  readonly mainFile: string | undefined;
}

/** The nginx whose main file is this one, or includes it. */
export async function findNginx(file: string, timeout: Millis): Promise<NginxStart> {
  const wanted = await behindLinks(realDisk, file);
  for (const entry of await allProcesses()) {
    const start = await startOfMaster(entry, timeout);
    if (start?.mainFile && (await loadsFile(start.mainFile, wanted).catch(() => false)))
      return start;
  }
  return { process: undefined, program: undefined, mainFile: undefined };
}

/** undefined if it is no master of an nginx on this very system. */
async function startOfMaster(process: ProcessEntry, timeout: Millis) {
  if (!process.name.startsWith("nginx")) return undefined;
  const { pid } = process;
  const title = (await processTitle(pid)) ?? "";
  // The title holds the command line: `nginx: master process /usr/sbin/nginx -c /srv/nginx.conf`.
  const [, words] = /^nginx: master process \S+(.*)/.exec(title) ?? [];
  const [program, isHere] = await Promise.all([linkOf(pid, "exe"), sharesPaths(pid)]);
  if (words === undefined || isHere !== true) return undefined;
  const option = (letter: string): string | undefined =>
    new RegExp(` -${letter} ?(\\S+)`).exec(words)?.[1];
  const build = await readBuild(program ?? "nginx", timeout).catch(() => undefined);
  const prefix = resolve(build?.prefix ?? "/", option("p") ?? "");
  const named = option("c");
  const mainFile = named === undefined ? build?.mainFile : resolve(prefix, named);
  return { process, program, mainFile };
}

export function serving(workers: readonly Worker[]): readonly Worker[] {
  return workers.filter(({ finishes }) => !finishes);
}

/** The master and its workers; undefined if there is no such process, or it is no nginx. */
export async function nginxProcesses(master: number): Promise<NginxProcesses | undefined> {
  const [title, entry] = await Promise.all([processTitle(master), entryOf(master)]);
  // Its number may be another one's by now.
  if (entry === undefined || !title?.includes("nginx")) return undefined;
  const workers: Worker[] = [];
  for (const { pid, id } of await childrenOf(master)) {
    const childTitle = await processTitle(pid);
    // Others are the keepers of caches, a new master, and children that have no title yet.
    if (!childTitle?.startsWith("nginx: worker process")) continue;
    workers.push({ pid, id, finishes: childTitle.includes("shutting down") });
  }
  return { master: { pid: master, id: entry.id }, workers };
}

async function processTitle(pid: number): Promise<string | undefined> {
  return (await argumentsOf(pid))?.join(" ");
}
