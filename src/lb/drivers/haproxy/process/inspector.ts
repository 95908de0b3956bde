import { asOperatorErrorOrRethrow, ignoreOperatorError } from "../../../../base/errors.js";
import type { StructuredLogger } from "../../../../base/log.js";
import { seconds } from "../../../../base/units.js";
import { readInnerPid } from "../../../../system/namespaces.js";
import { readProcessStartTime } from "../../../../system/processes.js";
import type { BalancerConfig } from "../../../config/config.js";
import { isExclusivePool } from "../../shared/removed-servers.js";
import type { ParsedHaproxyConfig } from "../config/parsed-config.js";
import { AgentCheckTracker } from "../runtime/agent-check.js";
import {
  createLineServer,
  type HaproxyObservation,
  type HaproxyServer,
} from "../runtime/live-server.js";
import { type HaproxyPoolLayout, observeHaproxy } from "../runtime/observe.js";
import { getShowInfoField, parseHaproxyProcessId } from "../runtime/responses.js";
import { ServerOwners } from "../runtime/server-owners.js";
import type { HaproxyMasterState } from "../runtime/sockets.js";
import { StickTableMonitor } from "../runtime/stick-table-monitor.js";
import type { HaproxyEndpoints } from "./endpoints.js";
import type { HaproxyLaunchWatcher } from "./launch-watcher.js";
import { type LoadTime, parseLoadTime } from "./loaded-config.js";
import { HaproxyOldWorkers } from "./old-workers.js";
import { listWorkers } from "./process-table.js";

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
  #lastProcess = "";
  /** The servers that a process without a runtime API has, according to the file that it loaded. */
  #assumed: { readonly process: string; readonly servers: readonly HaproxyServer[] } | undefined;

  constructor(deps: InspectorDeps) {
    this.#deps = deps;
    this.oldWorkers = new HaproxyOldWorkers(deps.balancer, deps.endpoints);
  }

  /**
   * Number of consecutive failed reloads that the master last reported, or 0 if it is unreachable.
   */
  get failedReloads(): number {
    return this.#masterState?.failed ?? 0;
  }

  /** Returns the live state. Throws OperatorError if HAProxy is unreachable. */
  async observe(
    config: ParsedHaproxyConfig | undefined,
    pools: readonly HaproxyPoolLayout[],
  ): Promise<HaproxyObservation> {
    const masterQuery = this.#queryMaster();
    const observation = await this.#observeWorker(config, pools).finally(() => masterQuery);
    const { process } = observation;
    const pid = Number.parseInt(process, 10);
    if (process !== this.#lastProcess) await this.#deps.launchWatcher.noteServingProcess(pid);
    this.#lastProcess = process;
    const oldWorkers = await this.oldWorkers.refresh(pid, this.#masterState, config);
    const servers = pools.length === 0 ? [] : await this.#listServers(observation, config, pools);
    const isUnknown = pools.length === 0 && !(config && this.#deps.hasLoaded(process, config));
    const hasPeers = pools.length > 0 && config?.listSections("peers")[0] !== undefined;
    const socket = hasPeers ? this.#deps.endpoints.querySocket(config) : undefined;
    const isResyncing = socket && (await this.#stickTables.isResyncing(socket, process));
    return {
      ...observation,
      servers: servers ?? [],
      ...(observation.cannotListServers && { cannotListServers: !servers || isUnknown }),
      oldWorkers,
      ...(isResyncing && { isResyncing }),
    };
  }

  /** Returns when `process` read its config, or undefined if that is unknown. */
  async readLoadTime(process: string, config: ParsedHaproxyConfig): Promise<LoadTime | undefined> {
    const socket = this.#deps.endpoints.querySocket(config);
    if (socket === undefined) {
      const worker = await this.#deps.endpoints.findProcess(Number.parseInt(process, 10), config);
      // A worker is forked shortly after the file was read.
      const forked = worker && (await readProcessStartTime(worker.pid));
      return forked ? { earliest: forked - seconds(1), latest: forked + seconds(1) } : undefined;
    }
    const responses = await socket
      .send(["show info", "show info float"])
      .catch(ignoreOperatorError);
    const [info, preciseInfo = ""] = responses ?? [];
    if (info === undefined || parseHaproxyProcessId(info) !== process) return undefined;
    return parseLoadTime(getShowInfoField(preciseInfo, "Start_time_sec"));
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
    const [worker] = await listWorkers(await endpoints.findMasterPid(config));
    if (worker === undefined) throw endpoints.createNoSocketError(config);
    const process = `${readInnerPid(worker.pid)}@`;
    return { error: undefined, process, cannotListServers: true, servers: [], oldWorkers: 0 };
  }

  /**
   * Returns the servers of the current worker, merged with the connections of old workers, or
   * undefined if they are unknown.
   */
  async #listServers(
    observation: HaproxyObservation,
    config: ParsedHaproxyConfig | undefined,
    pools: readonly HaproxyPoolLayout[],
  ): Promise<readonly HaproxyServer[] | undefined> {
    const { cannotListServers, process } = observation;
    const current = cannotListServers
      ? this.#assumeServers(process, config, pools)
      : this.owners.attribute(this.owners.removeDuplicates(this.#agents.apply(observation), pools));
    if (current === undefined) return undefined;
    const merged = await this.oldWorkers.inspect(current, pools);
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
        lines.map((line) => ({ ...createLineServer(pool, line), isAssumed: true })),
      );
      this.#assumed = { process, servers };
    }
    return this.#assumed?.process === process ? this.#assumed.servers : undefined;
  }

  /**
   * Queries the master's state. The error of an unreachable master is logged once and not thrown.
   * The first failure keeps the previous state, because the master is briefly unreachable after
   * each reload.
   */
  async #queryMaster(): Promise<void> {
    try {
      this.#masterState = await this.#deps.endpoints.master?.state();
      this.#masterFailures = 0;
    } catch (error) {
      const { message: reason } = asOperatorErrorOrRethrow(error);
      this.#masterFailures += 1;
      if (this.#masterFailures !== 2) return;
      this.#masterState = undefined;
      this.#deps.log.warn({ reason }, "HAProxy master is not responding");
    }
  }
}
