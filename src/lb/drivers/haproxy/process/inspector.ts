import { asOperatorErrorOrRethrow, ignoreOperatorError } from "../../../../base/errors.js";
import type { StructuredLogger } from "../../../../base/log.js";
import { readInnerPid } from "../../../../system/namespaces.js";
import {
  isStillRunning,
  type ProcessEntry,
  readProcessEntrySync,
  readProcessStartTime,
} from "../../../../system/processes.js";
import type { BalancerConfig } from "../../../config/config.js";
import { createFailedObservation, type DesiredState } from "../../../model/state.js";
import type { OldWorker } from "../../shared/old-worker.js";
import { isExclusivePool } from "../../shared/removed-servers.js";
import type { ParsedHaproxyConfig } from "../config/parsed-config.js";
import { AgentCheckTracker } from "../runtime/agent-check.js";
import type { HaproxyObservation, HaproxyServer } from "../runtime/live-server.js";
import { type HaproxyPoolLayout, observeHaproxy } from "../runtime/observe.js";
import { getShowInfoField, parseHaproxyProcessId } from "../runtime/responses.js";
import { ServerOwners } from "../runtime/server-owners.js";
import type { HaproxyMasterState } from "../runtime/sockets.js";
import { StickTableMonitor } from "../runtime/stick-table-monitor.js";
import {
  checkFileDescriptorLimit,
  estimateFileDescriptors,
  getFileDescriptorLimit,
} from "./config-validation.js";
import type { HaproxyEndpoints } from "./endpoints.js";
import type { HaproxyLaunchWatcher } from "./launch-watcher.js";
import { estimateLoadTime, type LoadTime, parseLoadTime } from "./loaded-config.js";
import { CliOldWorker } from "./old-worker-cli.js";
import { HaproxyOldWorkers } from "./old-workers.js";
import { findProcessTree } from "./process-table.js";

interface InspectorDeps {
  readonly balancer: BalancerConfig;
  readonly log: StructuredLogger;
  readonly endpoints: HaproxyEndpoints;
  readonly launchWatcher: Pick<HaproxyLaunchWatcher, "noteServingProcess">;
  /** Returns true if `process` is known to have loaded `config`. */
  hasLoaded(process: string, config: ParsedHaproxyConfig): boolean;
}

/**
 * Inspects a running HAProxy through its runtime socket, master socket or the process table. Keeps
 * no connection open.
 */
export class HaproxyInspector {
  readonly oldWorkers: HaproxyOldWorkers;
  readonly owners = new ServerOwners();
  readonly #deps: InspectorDeps;
  readonly #agents = new AgentCheckTracker();
  readonly #stickTables = new StickTableMonitor();
  #masterState: HaproxyMasterState | undefined;
  /** Number of consecutive failed requests to the master. */
  #masterFailures = 0;
  /** The ID of the last observed worker, and the old workers at that time. */
  #lastProcess = "";
  #lastOldWorkers: readonly OldWorker[] = [];
  /** The running processes that were observed serving without a master, newest first. */
  #standalone: readonly ProcessEntry[] = [];
  /** The servers that a process without a runtime API has, according to the file that it loaded. */
  #assumed: { readonly process: string; readonly servers: readonly HaproxyServer[] } | undefined;

  constructor(deps: InspectorDeps) {
    this.#deps = deps;
    this.oldWorkers = new HaproxyOldWorkers(deps.balancer);
  }

  /**
   * Number of consecutive failed reloads that the master last reported, or 0 if it is unreachable.
   */
  get failedReloads(): number {
    return this.#masterState?.failed ?? 0;
  }

  /** Returns the live state, or an observation with an error if HAProxy is unreachable. */
  async observe(
    config: ParsedHaproxyConfig | undefined,
    pools: readonly HaproxyPoolLayout[],
  ): Promise<HaproxyObservation> {
    try {
      const [observation, master] = await Promise.all([
        this.#observeWorker(config, pools),
        this.#queryMaster(),
      ]);
      this.#masterState = master;
      if (observation.error !== undefined) return observation;
      const pid = Number.parseInt(observation.process, 10);
      if (observation.process !== this.#lastProcess)
        await this.#deps.launchWatcher.noteServingProcess(pid);
      const workers = await this.#findOldWorkers(pid, config);
      this.#lastProcess = observation.process;
      this.#lastOldWorkers = workers;
      const servers =
        pools.length === 0 ? [] : await this.#listServers(observation, workers, config, pools);
      const isUnknown =
        pools.length === 0 && !(config && this.#deps.hasLoaded(observation.process, config));
      const hasPeers = pools.length > 0 && config?.listSections("peers")[0] !== undefined;
      const socket = hasPeers ? this.#deps.endpoints.querySocket(config) : undefined;
      const isResyncing =
        socket !== undefined && (await this.#stickTables.isResyncing(socket, observation.process));
      return {
        ...observation,
        servers: servers ?? [],
        ...(observation.cannotListServers && { cannotListServers: !servers || isUnknown }),
        oldWorkers: workers.length,
        ...(isResyncing && { isResyncing }),
      };
    } catch (error) {
      return createFailedObservation(asOperatorErrorOrRethrow(error).message);
    }
  }

  /** Records that the last observed workers are about to be replaced by one that has `desired`. */
  recordReload(desired: DesiredState): void {
    this.oldWorkers.tracker.recordReload(desired, this.#listKnownPids().map(String));
  }

  /** Returns when `process` read its config, or undefined if that is unknown. */
  async readLoadTime(process: string, config: ParsedHaproxyConfig): Promise<LoadTime | undefined> {
    const socket = this.#deps.endpoints.querySocket(config);
    if (socket === undefined) {
      const worker = await this.#deps.endpoints.findProcess(Number.parseInt(process, 10), config);
      return estimateLoadTime(worker && (await readProcessStartTime(worker.pid)));
    }
    const responses = await socket
      .send(["show info", "show info float"])
      .catch(ignoreOperatorError);
    const [info, preciseInfo = ""] = responses ?? [];
    if (info === undefined || parseHaproxyProcessId(info) !== process) return undefined;
    return parseLoadTime(getShowInfoField(preciseInfo, "Start_time_sec"));
  }

  /** Throws OperatorError if the `next` configuration would exceed the file descriptor limit. */
  async checkDescriptors(live: ParsedHaproxyConfig, next: ParsedHaproxyConfig): Promise<void> {
    const request = this.#deps.endpoints.querySocket(live)?.send(["show info"]);
    const [info = ""] = (await request?.catch(() => undefined)) ?? [];
    const worker = await this.#deps.endpoints.findProcess(
      Number(getShowInfoField(info, "Pid")),
      live,
    );
    const tree = worker && (await findProcessTree(worker.pid));
    const limit = tree && (await getFileDescriptorLimit(tree.master));
    checkFileDescriptorLimit(
      estimateFileDescriptors(info, live, next),
      limit,
      this.#deps.balancer.file,
    );
  }

  /**
   * Reads the live state through the runtime API. If there is none, only identifies the serving
   * process.
   */
  async #observeWorker(
    config: ParsedHaproxyConfig | undefined,
    pools: readonly HaproxyPoolLayout[],
  ): Promise<HaproxyObservation> {
    const { endpoints } = this.#deps;
    const socket = endpoints.querySocket(config);
    if (socket !== undefined) return await observeHaproxy(socket, pools);
    const tree = await findProcessTree(await endpoints.findMasterPid(config));
    const [worker] = tree?.workers ?? [];
    if (worker === undefined) throw endpoints.createNoSocketError(config);
    const process = `${readInnerPid(worker)}@`;
    return { error: undefined, process, cannotListServers: true, servers: [], oldWorkers: 0 };
  }

  /**
   * Returns the servers of the current worker, merged with the connections of old workers, or
   * undefined if they are unknown.
   */
  async #listServers(
    observation: HaproxyObservation,
    workers: readonly OldWorker[],
    config: ParsedHaproxyConfig | undefined,
    pools: readonly HaproxyPoolLayout[],
  ): Promise<readonly HaproxyServer[] | undefined> {
    const { cannotListServers, process } = observation;
    const current = cannotListServers
      ? this.#assumeServers(process, config, pools)
      : this.owners.attribute(
          this.owners.removeDuplicates(this.#agents.apply(observation).servers, pools),
        );
    if (current === undefined) return undefined;
    const merged = await this.oldWorkers.inspect(
      String(Number.parseInt(process, 10)),
      current,
      workers,
      config,
      pools,
    );
    const all = merged === current ? current : this.owners.attribute(merged);
    this.owners.remember(all);
    return all.filter(({ pool, node, oldWorkers }) => {
      if (oldWorkers === undefined) return true;
      // A server without a member was static. Its requests finish normally, as after any reload.
      return (
        oldWorkers.current !== undefined ||
        node !== undefined ||
        isExclusivePool(this.#deps.balancer, pool)
      );
    });
  }

  #assumeServers(
    process: string,
    config: ParsedHaproxyConfig | undefined,
    pools: readonly HaproxyPoolLayout[],
  ): readonly HaproxyServer[] | undefined {
    if (config !== undefined && this.#deps.hasLoaded(process, config)) {
      const servers = pools.flatMap(({ pool, lines }) =>
        lines.map(({ name, node, ip, port, weight = 1, disabled }): HaproxyServer => {
          const state = disabled ? "maint" : "ready";
          return { pool, name, node, ip, port, weight, state, up: true, inUse: 0, isAssumed: true };
        }),
      );
      this.#assumed = { process, servers };
    }
    return this.#assumed?.process === process ? this.#assumed.servers : undefined;
  }

  /**
   * Queries the master's state. The error of an unreachable master is logged once and not thrown.
   * The first failure returns the previous state, because the master is briefly unreachable after
   * each reload.
   */
  async #queryMaster(): Promise<HaproxyMasterState | undefined> {
    try {
      const state = await this.#deps.endpoints.master?.state();
      this.#masterFailures = 0;
      return state;
    } catch (error) {
      const { message: reason } = asOperatorErrorOrRethrow(error);
      this.#masterFailures += 1;
      if (this.#masterFailures === 1) return this.#masterState;
      if (this.#masterFailures === 2)
        this.#deps.log.warn({ reason }, "HAProxy master is not responding");
      return undefined;
    }
  }

  /**
   * Returns all workers other than `current`, newest first. During a reload, `current` may be the
   * outgoing worker. Its successor is then included, so that its connections are counted.
   */
  async #findOldWorkers(
    current: number,
    config: ParsedHaproxyConfig | undefined,
  ): Promise<readonly OldWorker[]> {
    const { endpoints } = this.#deps;
    const { master } = endpoints;
    const state = this.#masterState;
    const known = this.#lastOldWorkers;
    if (state === undefined || master === undefined) {
      const serving = await endpoints.findProcess(current, config);
      // While the master is unreachable, do not assume that workers in another container have exited.
      if (serving === undefined) return known[0] instanceof CliOldWorker ? known : [];
      return this.oldWorkers.openProcesses(await this.#listOtherProcesses(serving), config);
    }
    const open = (pid: number): OldWorker =>
      known.find((worker) => worker instanceof CliOldWorker && worker.id === String(pid)) ??
      new CliOldWorker(pid, master, this.oldWorkers.getRoutes(config), () =>
        endpoints.findProcess(pid, config),
      );
    // During a reload, the master may still name the previous worker as the current one.
    const pids = [state.worker ?? [], ...state.oldWorkers].flat();
    // The master's list may be incomplete, so a worker is dropped only once it no longer responds.
    for (const pid of this.#listKnownPids()) {
      if (pid === current || pids.includes(pid)) continue;
      const [info] =
        (await master.worker(pid).send(["show info"]).catch(ignoreOperatorError)) ?? [];
      if (getShowInfoField(info ?? "", "Pid") === String(pid)) pids.push(pid);
    }
    return pids.filter((pid) => pid !== current).map(open);
  }

  #listKnownPids(): readonly number[] {
    const ids = [this.#lastProcess, ...this.#lastOldWorkers.map(({ id }) => id)];
    return ids.filter((id) => id !== "").map((id) => Number.parseInt(id, 10));
  }

  /** Lists the workers other than `serving` without the master CLI. */
  async #listOtherProcesses(serving: ProcessEntry): Promise<readonly ProcessEntry[]> {
    const tree = await findProcessTree(serving.pid);
    if (tree !== undefined) {
      const others = tree.workers.filter((pid) => pid !== serving.pid);
      return others.flatMap((pid) => readProcessEntrySync(pid) ?? []);
    }
    // Without a master, a process that was replaced with -sf is known only because it was observed
    // earlier. It can still respond after its successor has, so do not list the successor as old.
    const running = this.#standalone.filter(isStillRunning);
    const others = running.slice(running.findIndex(({ id }) => id === serving.id) + 1);
    this.#standalone = [serving, ...others];
    return others;
  }
}
