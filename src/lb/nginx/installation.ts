import { dirname, resolve } from "node:path";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import type { Environment } from "../../system/process-group.js";
import type { NginxConfig } from "../config/config.js";
import { CachedFile } from "../file/disk.js";
import { getBuildDefaults } from "./build-defaults.js";
import { findArgument, parseNginxConfig } from "./config-parser.js";
import { type NginxLaunchInfo, readNginxLaunchInfo } from "./launch-info.js";
import { findNginxProcesses, type NginxProcesses } from "./processes.js";

/** How to run nginx so that it interprets a config file as the running master does. */
export interface NginxCommand {
  readonly binary: string;
  /** The master's `-p`, `-e` and `-g` options. */
  readonly args?: readonly string[];
  readonly cwd?: string | undefined;
  readonly mainFile: string;
}

/** The paths and master process of an nginx installation. */
export interface NginxInstallation extends NginxCommand {
  /** PID of the master if it is visible, otherwise the path of its PID file. */
  readonly master: number | string;
  /** Path of the error log, or undefined if nginx does not log to a file. */
  readonly errorLog: string | undefined;
}

type NginxSettings = Partial<Omit<NginxConfig, "kind">>;

/**
 * Finds the main file, the master and the error log. The sources, in order of precedence, are
 * gossipd's configuration, the running nginx's command line, the main file and the compile-time
 * defaults. `text` is the contents of `file`.
 */
export async function findNginxInstallation(
  config: NginxSettings,
  file: string,
  text: string,
  launch: NginxLaunchInfo,
  timeout: Millis,
): Promise<NginxInstallation> {
  const installation = await resolveInstallation(config, file, text, launch, timeout);
  const { master, mainFile } = installation;
  if (typeof master === "number") return installation;
  // The PID file may point to a master process that the process search missed. If so, resolve the
  // installation again with that master's command-line options.
  const pid = parsePid(await readPidFile(master));
  const named = pid === undefined ? undefined : await readNginxLaunchInfo(pid, timeout);
  if (named === undefined || pid === launch.process?.pid) return installation;
  const settings = { ...config, mainFile, pidFile: master };
  return resolveInstallation(settings, file, text, named, timeout);
}

/** Returns the processes of an installation. Throws OperatorError if nginx is not running. */
export async function requireNginxProcesses({
  master,
}: NginxInstallation): Promise<NginxProcesses> {
  const text = typeof master === "number" ? String(master) : await readPidFile(master);
  const pid = parsePid(text);
  const processes = pid === undefined ? undefined : await findNginxProcesses(pid);
  if (processes !== undefined) return processes;
  if (process.platform !== "linux") {
    throw new OperatorError('kind "nginx" requires Linux; use kind "command" on this platform');
  }
  throw new OperatorError(
    text === ""
      ? `nginx is not running: no PID found in ${master}`
      : `nginx is not running: ${master} refers to process ${text.slice(0, 10)}, which is not nginx`,
  );
}

/** Returns the environment in which to run nginx. */
export function createNginxEnvironment(): Environment {
  // nginx interprets this variable as the list of sockets that it inherits in a binary upgrade.
  const { NGINX: _, ...env } = process.env;
  return env;
}

async function resolveInstallation(
  config: NginxSettings,
  file: string,
  text: string,
  launch: NginxLaunchInfo,
  timeout: Millis,
): Promise<NginxInstallation> {
  const binary = config.binary ?? launch.program ?? "nginx";
  const build = await getBuildDefaults(binary, timeout);
  const isMain = /^[^#\n]*\bevents\s*\{/m.test(text);
  const defaultMainFile = isMain ? file : build && resolve(build.prefix, build.mainFile);
  const mainFile = config.mainFile ?? launch.mainFile ?? defaultMainFile;
  if (mainFile === undefined) {
    throw new OperatorError(
      `cannot find nginx's main config file: ${file} has no events block and ${binary} does not report a path; set "main_file"`,
    );
  }
  const main = mainFile === file ? text : (await new CachedFile(mainFile).read())?.text;
  if (main === undefined) throw new OperatorError(`${mainFile} does not exist`);
  const directives = parseNginxConfig(`${launch.globals ?? ""}\n${main}`);
  const prefix = launch.prefix ?? resolve(launch.cwd ?? "", build?.prefix ?? dirname(mainFile));
  const log = findArgument(directives, "error_log") ?? launch.errorLog ?? build?.errorLog;
  const isFile = log !== undefined && !/^(stderr$|syslog:|memory:|\/dev\/|\/proc\/)/.test(log);
  const options = { "-p": launch.prefix, "-e": launch.errorLog, "-g": launch.globals };
  const args = Object.entries(options).flatMap(([flag, value]) => (value ? [flag, value] : []));
  const errorLog = isFile ? resolve(prefix, log) : undefined;
  const paths = { binary, args, cwd: launch.cwd, mainFile, errorLog };
  if (config.pidFile === undefined && launch.process !== undefined)
    return { ...paths, master: launch.process.pid };
  const pidFile = config.pidFile ?? findArgument(directives, "pid") ?? build?.pidFile;
  if (pidFile === undefined) {
    throw new OperatorError(`${mainFile} has no pid directive; set "pid_file"`);
  }
  return { ...paths, master: resolve(prefix, pidFile) };
}

async function readPidFile(path: string): Promise<string> {
  return (await new CachedFile(path).read())?.text.trim() ?? "";
}

function parsePid(text: string): number | undefined {
  return /^[1-9]\d{0,9}$/.test(text) ? Number(text) : undefined;
}
