import { dirname, resolve } from "node:path";
import { ignoreOperatorError, OperatorError } from "../../../base/errors.js";
import type { Instant, Millis } from "../../../base/units.js";
import type { ProcessEntry } from "../../../system/processes.js";
import { type Credentials, findUntrustedOwner } from "../../../system/trust.js";
import type { BalancerConfig, NginxConfig } from "../../config/config.js";
import { CachedFile, ignoreMissingFile, toFileSystemError } from "../../file/disk.js";
import {
  inspectProcess,
  type PidFile,
  ProcessLocator,
  readPidFile,
  resolvePidFile,
} from "../shared/process-locator.js";
import { getBuildDefaults } from "./build-defaults.js";
import { findArgument, parseNginxConfig } from "./config-parser.js";
import {
  findNginxLaunchInfo,
  type NginxLaunchInfo,
  readLaunchInfoIfLoading,
  readNginxLaunchInfo,
} from "./launch-info.js";
import { findNginxProcesses, isActiveWorker, type NginxProcesses } from "./processes.js";

/** How to run nginx so that it interprets a config file as the running master does. */
export interface NginxCommand {
  readonly binary: string;
  /** The master's `-p`, `-e` and `-g` options. */
  readonly args?: readonly string[];
  readonly cwd?: string | undefined;
  readonly mainFile: string;
  /** The user as whom to run nginx, or undefined for the user of this process. */
  readonly runAs?: Credentials | undefined;
  /** Why a process that may be the master was not used. */
  readonly refusal?: string | undefined;
}

/** The paths and master process of an nginx installation. */
export interface NginxInstallation extends NginxCommand {
  /** PID of the master if it is visible, otherwise the path of its PID file. */
  readonly master: number | string;
  /** The master that is known to load the managed file, if any. */
  readonly located: ProcessEntry | undefined;
  /** The untrusted owner of the config, unless the operator has named the PID file. */
  readonly pidFileChosenBy?: number | undefined;
  /** Path of the error log, or undefined if nginx does not log to a file. */
  readonly errorLog: string | undefined;
}

type NginxSettings = Partial<Omit<NginxConfig, "kind">>;

/** A running nginx. */
interface NginxInstance {
  readonly installation: NginxInstallation;
  readonly processes: NginxProcesses;
}

/**
 * Finds the nginx that serves a balancer's file. The installation is cached for as long as its
 * master is running, so that a poll only reads that master's processes.
 */
export class NginxInstanceLocator {
  readonly #config: BalancerConfig;
  readonly #nginx: NginxConfig;
  readonly #search: ProcessLocator<NginxLaunchInfo>;
  #last: NginxInstance | undefined;

  constructor(config: BalancerConfig, nginx: NginxConfig, now: () => Instant) {
    this.#config = config;
    this.#nginx = nginx;
    const { checkTimeout, file } = config;
    this.#search = new ProcessLocator(() => locateNginx(nginx, file, checkTimeout), now);
  }

  /** Returns the installation, whether or not nginx is running. `text` is the managed file. */
  async findInstallation(text: string): Promise<NginxInstallation> {
    const { checkTimeout, file } = this.#config;
    const launch = await this.#search.find();
    return findNginxInstallation(this.#nginx, file, text, launch, checkTimeout);
  }

  /** Returns the running nginx. Throws OperatorError if there is none. */
  async findInstance(text: string): Promise<NginxInstance> {
    const last = this.#last;
    if (last !== undefined) {
      const processes = await requireNginxProcesses(last.installation).catch(ignoreOperatorError);
      if (processes?.master.id === last.processes.master.id && isServing(processes))
        return { ...last, processes };
      this.#last = undefined;
      this.#search.forget();
    }
    const installation = await this.findInstallation(text);
    const instance = { installation, processes: await requireNginxProcesses(installation) };
    if (isServing(instance.processes)) this.#last = instance;
    return instance;
  }
}

/** Finds the running nginx that loads `file`, starting with the PID file that its config names. */
export async function locateNginx(
  config: NginxSettings,
  file: string,
  timeout: Millis,
): Promise<NginxLaunchInfo> {
  const findPidFile = async () => {
    const text = (await new CachedFile(file).read())?.text ?? "";
    return (await resolveInstallation(config, file, text, { process: undefined }, timeout)).master;
  };
  const path = config.pidFile ?? (await findPidFile().catch(ignoreOperatorError));
  const pidFile = typeof path === "string" && (await readPidFile(path).catch(() => undefined));
  return findNginxLaunchInfo(file, pidFile ? [pidFile] : [], timeout);
}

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
  const { master, mainFile, pidFileChosenBy, runAs } = installation;
  if (typeof master === "number") return installation;
  // The PID file may point to a master process that the process search missed. If so, resolve the
  // installation again with that master's command-line options.
  const pidFile = await readPidFileIfExists(master);
  const entry =
    pidFile && (await resolvePidFile(pidFile, launch.process).catch(ignoreOperatorError));
  if (entry === undefined || entry.id === launch.process?.id) return installation;
  const process = await inspectProcess(entry);
  if (process === undefined) return installation;
  if (runAs !== undefined && runAs.uid !== process.uid) {
    // The file is validated with the privileges of another user's master only if that master loads
    // it anyway. This also applies if the operator has named the PID file.
    const loading = await readLaunchInfoIfLoading(process, file, timeout).catch(
      ignoreOperatorError,
    );
    return loading ? resolveInstallation(config, file, text, loading, timeout) : installation;
  }
  const named = await readNginxLaunchInfo(process, file, timeout).catch(ignoreOperatorError);
  if (named === undefined) return installation;
  const settings = { ...config, mainFile, pidFile: master };
  return {
    ...(await resolveInstallation(settings, file, text, named, timeout)),
    located: launch.process,
    pidFileChosenBy,
  };
}

/** Returns the processes of an installation. Throws OperatorError if nginx is not running. */
export async function requireNginxProcesses({
  located,
  master,
  pidFileChosenBy,
  refusal,
}: NginxInstallation): Promise<NginxProcesses> {
  const pidFile = typeof master === "number" ? undefined : await readPidFileIfExists(master);
  const pid =
    typeof master === "number"
      ? master
      : pidFile && (await resolvePidFile(pidFile, located, pidFileChosenBy))?.pid;
  const processes = pid === undefined ? undefined : await findNginxProcesses(pid);
  if (processes !== undefined) return processes;
  if (process.platform !== "linux") {
    throw new OperatorError('kind "nginx" requires Linux; use kind "command" on this platform');
  }
  if (refusal !== undefined) throw new OperatorError(`cannot manage nginx: ${refusal}`);
  if (typeof master === "number")
    throw new OperatorError(`nginx is not running: process ${master} has exited`);
  const problem = pidFile?.text
    ? `${master} refers to process ${pidFile.text.slice(0, 10)}, which is not nginx`
    : `no PID found in ${master}`;
  throw new OperatorError(
    `nginx is not running: ${problem}; if it runs in another container, share its PID namespace with the agent, because only a signal can reload nginx`,
  );
}

async function resolveInstallation(
  config: NginxSettings,
  file: string,
  text: string,
  launch: NginxLaunchInfo,
  timeout: Millis,
): Promise<NginxInstallation> {
  const binary = config.binary ?? launch.program ?? "nginx";
  const build = await getBuildDefaults(binary, timeout, launch.runAs);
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
  const { cwd, process: located, refusal } = launch;
  const runAs = located === undefined ? await findUntrustedOwner([file, mainFile]) : launch.runAs;
  const paths = { binary, args, cwd, mainFile, errorLog, located, refusal, runAs };
  if (config.pidFile === undefined && launch.process !== undefined)
    return { ...paths, master: launch.process.pid };
  const pidFile = config.pidFile ?? findArgument(directives, "pid") ?? build?.pidFile;
  if (pidFile === undefined) {
    throw new OperatorError(`${mainFile} has no pid directive; set "pid_file"`);
  }
  const pidFileChosenBy = config.pidFile === undefined ? runAs?.uid : undefined;
  return { ...paths, master: resolve(prefix, pidFile), pidFileChosenBy };
}

function isServing({ workers }: NginxProcesses): boolean {
  return workers.some(isActiveWorker);
}

async function readPidFileIfExists(path: string): Promise<PidFile | undefined> {
  try {
    return await readPidFile(path).catch(ignoreMissingFile);
  } catch (error) {
    throw toFileSystemError(`cannot read ${path}`, error);
  }
}
