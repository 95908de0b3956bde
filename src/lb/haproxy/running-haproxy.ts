import { asOperatorErrorOrRethrow, OperatorError } from "../../base/errors.js";
import type { StructuredLogger } from "../../base/log.js";
import type { HaproxyConfig } from "../config/config.js";
import { createFailedObservation, type ProxyObservation } from "../model.js";
import {
  checkFileDescriptorLimit,
  estimateFileDescriptors,
  getFileDescriptorLimit,
} from "./config-validation.js";
import type { HaproxyLaunchWatcher } from "./launch-info.js";
import { addOldWorkerSessions, type HaproxyPoolLayout, observeHaproxy } from "./observe.js";
import { findDirectives, type ParsedHaproxyConfig, type PoolLocation } from "./parsed-config.js";
import { findProcessTree, readMasterPid, requireHaproxyMaster } from "./process-table.js";
import { getShowInfoField } from "./responses.js";
import { type HaproxyMasterState, MasterSocket, RuntimeSocket } from "./sockets.js";

/**
 * Inspects a running HAProxy through its runtime socket, master socket or the process table. Keeps
 * no connection open.
 */
export class HaproxyInspector {
  readonly #settings: HaproxyConfig;
  readonly #log: StructuredLogger;
  readonly #launchWatcher: HaproxyLaunchWatcher;
  #masterState: HaproxyMasterState | undefined;
  /** Number of consecutive failed requests to the master. */
  #masterFailures = 0;

  constructor(settings: HaproxyConfig, log: StructuredLogger, launchWatcher: HaproxyLaunchWatcher) {
    this.#settings = settings;
    this.#log = log;
    this.#launchWatcher = launchWatcher;
  }

  /** The master socket, or undefined if none is known. */
  get master(): MasterSocket | undefined {
    const { masterSocket, pidFile } = this.#settings;
    const detected = pidFile === undefined ? this.#launchWatcher.launch.masterSocket : undefined;
    const path = masterSocket ?? detected;
    return path === undefined ? undefined : new MasterSocket(path, this.#settings.socketTimeout);
  }

  /**
   * Number of consecutive failed reloads that the master last reported, or 0 if it is unreachable.
   */
  get failedReloads(): number {
    return this.#masterState?.failed ?? 0;
  }

  /** Returns the runtime socket for a configuration, or undefined if it has none. */
  runtimeSocket(config: ParsedHaproxyConfig | undefined): RuntimeSocket | undefined {
    const path = this.#settings.socket ?? config?.statsSocket;
    return path === undefined ? undefined : new RuntimeSocket(path, this.#settings.socketTimeout);
  }

  /** Returns the PID of the master to signal. Throws OperatorError if it cannot be found. */
  async findMasterPid(config: ParsedHaproxyConfig | undefined): Promise<number> {
    const { pidFile, process } = this.#launchWatcher.launch;
    const named = this.#settings.pidFile;
    if (named === undefined && process !== undefined)
      return await requireHaproxyMaster(process.pid);
    const path = named ?? config?.pidFile ?? pidFile;
    if (path !== undefined) return await readMasterPid(path);
    throw new OperatorError(
      `cannot find a running HAProxy process that uses ${this.#launchWatcher.file}; start it with -W -S PATH and set "master_socket" to that path, or set "pid_file" to the path passed to -p`,
    );
  }

  /** Returns the live state, or an observation with an error if HAProxy is unreachable. */
  async observe(
    config: ParsedHaproxyConfig | undefined,
    locations: readonly PoolLocation[],
  ): Promise<ProxyObservation> {
    try {
      const [observation, master] = await Promise.all([
        this.#observeWorker(config, locations),
        this.#queryMaster(),
      ]);
      this.#masterState = master;
      if (observation.error !== undefined) return observation;
      const oldWorkers = await this.#countOldWorkers(observation.process);
      if (this.master === undefined || master === undefined) return { ...observation, oldWorkers };
      const backends = new Map(locations.map(({ pool, section }) => [pool, section.name]));
      const combined = await addOldWorkerSessions(
        observation,
        this.master,
        master.oldWorkers,
        backends,
      );
      return { ...combined, oldWorkers };
    } catch (error) {
      return createFailedObservation(asOperatorErrorOrRethrow(error).message);
    }
  }

  /** Throws OperatorError if the `next` configuration would exceed the file descriptor limit. */
  async checkDescriptors(live: ParsedHaproxyConfig, next: ParsedHaproxyConfig): Promise<void> {
    const request = this.runtimeSocket(live)?.send(["show info"]);
    const [info = ""] = (await request?.catch(() => undefined)) ?? [];
    const tree = await findProcessTree(Number(getShowInfoField(info, "Pid")));
    const limit = tree && (await getFileDescriptorLimit(tree.master));
    checkFileDescriptorLimit(
      estimateFileDescriptors(info, live, next),
      limit,
      this.#launchWatcher.file,
    );
  }

  /**
   * Reads the live state through the runtime socket. If there is no such socket, only identifies
   * the serving process.
   */
  async #observeWorker(
    config: ParsedHaproxyConfig | undefined,
    locations: readonly PoolLocation[],
  ): Promise<ProxyObservation> {
    const stats = this.runtimeSocket(config);
    if (stats !== undefined) return observeHaproxy(stats, locations.map(toRuntimePool));
    const process = await this.#processWithoutSocket(config);
    return { error: undefined, process, cannotListServers: true, servers: [], oldWorkers: 0 };
  }

  async #processWithoutSocket(config: ParsedHaproxyConfig | undefined): Promise<string> {
    if (this.master !== undefined) {
      const { worker, reloads } = await this.master.state();
      return `${worker ?? ""}@reload ${reloads}`;
    }
    const tree = await findProcessTree(await this.findMasterPid(config));
    if (tree === undefined) throw createNoRuntimeSocketError(this.#launchWatcher.file);
    return `${tree.workers[0] ?? ""}@`;
  }

  /**
   * Queries the master's state. An unreachable master only affects reloads, so the error is logged
   * once and not thrown. The first failure returns the previous state, because the master is
   * briefly unreachable after each reload.
   */
  async #queryMaster(): Promise<HaproxyMasterState | undefined> {
    try {
      const state = await this.master?.state();
      this.#masterFailures = 0;
      return state;
    } catch (error) {
      const { message: reason } = asOperatorErrorOrRethrow(error);
      this.#masterFailures += 1;
      if (this.#masterFailures === 1) return this.#masterState;
      if (this.#masterFailures === 2)
        this.#log.warn({ reason }, "HAProxy master is not responding");
      return undefined;
    }
  }

  async #countOldWorkers(process: string): Promise<number> {
    if (this.#masterState !== undefined) return this.#masterState.oldWorkers.length;
    const tree = await findProcessTree(Number.parseInt(process, 10));
    return tree === undefined ? 0 : Math.max(0, tree.workers.length - 1);
  }
}

export function createNoRuntimeSocketError(file: string): OperatorError {
  return new OperatorError(
    `no socket is configured for querying HAProxy; add "stats socket PATH mode 600 level admin" to the global section of ${file}, or set "socket" or "master_socket"`,
  );
}

function toRuntimePool({ pool, section, lines }: PoolLocation): HaproxyPoolLayout {
  const unmanaged = new Set(
    findDirectives(section, "server").flatMap(({ words }) => words[1] ?? []),
  );
  for (const { name } of lines) unmanaged.delete(name);
  return { pool, backend: section.name, lines, unmanaged };
}
