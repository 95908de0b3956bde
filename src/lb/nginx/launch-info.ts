import { readlink, stat } from "node:fs/promises";
import { isAbsolute, resolve } from "node:path";
import type { Millis } from "../../base/units.js";
import {
  listProcesses,
  type ProcessEntry,
  readProcessEntry,
  readProcessLink,
  readProcFile,
} from "../../system/processes.js";
import { nodeFileSystem, resolveSymlinks } from "../file/disk.js";
import { getBuildDefaults } from "./build-defaults.js";
import { isFileLoadedBy } from "./includes.js";
import {
  findNginxProcesses,
  isActiveWorker,
  masterTitlePrefix,
  readProcessTitle,
} from "./processes.js";

/**
 * The launch details of a running nginx that affect how its config is interpreted. A detail that is
 * unknown, or that was not given on the command line, is undefined. The environment is not among
 * them, because nginx overwrites it in /proc with the process title.
 */
export interface NginxLaunchInfo {
  /** The master process, or undefined if none was found. */
  readonly process: ProcessEntry | undefined;
  /** Path of the executable. */
  readonly program?: string | undefined;
  readonly cwd?: string | undefined;
  /** Absolute path of the main config file. */
  readonly mainFile?: string | undefined;
  /** The `-p` option as an absolute path. */
  readonly prefix?: string | undefined;
  /** The `-e` option. */
  readonly errorLog?: string | undefined;
  /** The `-g` option. */
  readonly globals?: string | undefined;
}

/** The program and the option values in a master's process title. */
type MasterCommandLine = Partial<Record<"program" | "c" | "e" | "g" | "p", string>>;

/** Finds the running nginx whose main file is `file` or includes it. */
export async function findNginxLaunchInfo(file: string, timeout: Millis): Promise<NginxLaunchInfo> {
  const wanted = await resolveSymlinks(nodeFileSystem, file);
  for (const { name, pid } of await listProcesses()) {
    if (!/^(nginx|openresty)/.test(name) || !(await isTrustedProcess(pid, wanted))) continue;
    const launch = await readNginxLaunchInfo(pid, timeout);
    if (launch?.mainFile === undefined || !(await seesSameFile(pid, launch.mainFile))) continue;
    if (!(await isFileLoadedBy(launch.mainFile, wanted).catch(() => false))) continue;
    // A master that is shutting down keeps running until its last connection closes, but cannot
    // reload.
    if ((await findNginxProcesses(pid))?.workers.some(isActiveWorker)) return launch;
  }
  return { process: undefined };
}

/**
 * Returns the launch details of a process, or undefined unless it is an nginx master. Paths that
 * mean something else to that process, because it runs in a container, are omitted.
 */
export async function readNginxLaunchInfo(
  pid: number,
  timeout: Millis,
): Promise<NginxLaunchInfo | undefined> {
  const args = parseMasterTitle((await readProcessTitle(pid)) ?? "");
  if (args === undefined) return undefined;
  const ifShared = async (path: string | undefined): Promise<string | undefined> =>
    path !== undefined && isAbsolute(path) && (await seesSameFile(pid, path)) ? path : undefined;
  // After a package upgrade the executable is deleted, and the new one is at the original path.
  const program = await ifShared((await readProcessLink(pid, "exe")) ?? args.program);
  const cwd = await ifShared(await readWorkingDirectory(pid));
  const build = await getBuildDefaults(program ?? "nginx", timeout).catch(() => undefined);
  const prefix = resolve(cwd ?? "/", args.p ?? build?.prefix ?? "");
  const mainFile = args.c ?? build?.mainFile;
  return {
    process: await readProcessEntry(pid),
    program,
    cwd,
    mainFile: mainFile && resolve(prefix, mainFile),
    prefix: args.p && (await ifShared(prefix)),
    errorLog: args.e,
    globals: args.g,
  };
}

/**
 * Recovers the command line from a title such as `nginx: master process /usr/sbin/nginx -g daemon
 * on; -c /srv/nginx.conf`. Returns undefined for the title of any other process.
 *
 * The title joins the arguments with spaces, so a value extends to the next option. The directives
 * of `-g` end with a semicolon, and one that was cut off with the title is dropped.
 */
export function parseMasterTitle(title: string): MasterCommandLine | undefined {
  if (!title.startsWith(masterTitlePrefix)) return undefined;
  const command = title.slice(masterTitlePrefix.length).trimEnd();
  const options = / -q*(?:g ?(.*?;)\s*|([cep]) ?(.+?))(?= -[cegpq]|$)| -q*g ?(.*;)?.*/gs;
  const args: MasterCommandLine = { program: command.replace(/ -[cegpq].*/s, "") };
  for (const [, globals, letter, value = "", truncated] of command.matchAll(options)) {
    const directives = globals ?? truncated;
    if (directives !== undefined) args.g = directives;
    if (letter === "c" || letter === "e" || letter === "p") args[letter] = value;
  }
  return args;
}

/** Returns the working directory of a process as that process names it, even in a chroot. */
async function readWorkingDirectory(pid: number): Promise<string | undefined> {
  const cwd = await readProcessLink(pid, "cwd");
  const root = await readlink(`/proc/${pid}/root`).catch(() => "/");
  return root !== "/" && cwd?.startsWith(`${root}/`) ? cwd.slice(root.length) : cwd;
}

/**
 * Whether a process can be trusted to be the nginx that serves `file`. gossipd runs that process's
 * executable with its options, and any user can give a process nginx's title. It must therefore
 * belong to root, to this user or to the owner of the file.
 */
async function isTrustedProcess(pid: number, file: string): Promise<boolean> {
  const uid = /^Uid:\s+(\d+)/m.exec((await readProcFile(`${pid}/status`)) ?? "")?.[1];
  const owner = (await stat(file).catch(() => undefined))?.uid;
  return uid !== undefined && [0, process.geteuid?.(), owner].includes(Number(uid));
}

/**
 * Whether `path` exists and is the same file for the process as for this one. Returns true if this
 * user cannot access the process's root directory.
 */
async function seesSameFile(pid: number, path: string): Promise<boolean> {
  const root = `/proc/${pid}/root`;
  const [own, theirRoot, theirs] = await Promise.all(
    [path, `${root}/`, `${root}${path}`].map((name) => stat(name).catch(() => undefined)),
  );
  if (own === undefined || theirRoot === undefined) return own !== undefined;
  return own.dev === theirs?.dev && own.ino === theirs.ino;
}
