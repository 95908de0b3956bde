import { ignoreOperatorError } from "../../base/errors.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import type { DesiredState } from "../model/desired-state.ts";
import { getPoolAddressKey, type LiveServer } from "../model/live-state.ts";
import {
  type CloseScope,
  type DrainRemedies,
  endDrain,
  type OldWorker,
  type WorkerActivity,
  type WorkerServer,
} from "./old-worker.ts";

/** Old workers that have the same configuration. */
export interface WorkerGeneration {
  readonly workers: readonly OldWorker[];
  readonly servers: readonly WorkerServer[];
  /** The servers whose connections can be told from those of other pools. */
  readonly countable: readonly WorkerServer[];
}

/** The old workers' combined usage of a server that is out of rotation. */
export interface ServerUsage {
  /** The server in the first worker that uses it. */
  readonly server: WorkerServer;
  readonly workerIds: string[];
  readonly connections: Set<string>;
  /** Whether a worker may still start a request to the server, or have one on another port. */
  canSend: boolean;
  /** Whether a worker could not be inspected. */
  isUnknown: boolean;
}

interface OldWorkerUsage<Server> {
  /** The servers that are in use, by {@link getPoolAddressKey}. */
  readonly servers: ReadonlyMap<string, ServerUsage>;
  /** The current servers, with {@link LiveServer.isMissingInOldWorkers} set. */
  readonly served: readonly Server[];
}

interface WorkerState {
  /** The servers that were closed in this worker, until they return to rotation. */
  readonly closed: Set<string>;
  /** The pools that have gained a host since the worker started. */
  readonly reroutedPools: Set<string>;
  /** What the worker was last found not to use, and when. */
  idle?: { readonly subject: string; readonly at: Instant };
}

/**
 * Minimum interval between inspections of a worker that uses no server that is out of rotation. It
 * may live for hours, and listing its connections is expensive.
 */
const idleRecheckInterval: Millis = seconds(5);

/** Tracks how the old workers of one proxy use the servers that are out of rotation. */
export class OldWorkerTracker {
  readonly #remedies: DrainRemedies;
  #generations: readonly WorkerGeneration[] = [];
  /** By worker ID. Pruned when workers exit. */
  readonly #states = new Map<string, WorkerState>();
  /** The routes of the last reload, each as a pool and a host. */
  #routes: ReadonlySet<string> = new Set();

  constructor(remedies: DrainRemedies) {
    this.#remedies = remedies;
  }

  /** Records that the workers `ids` are about to be replaced by workers that have `desired`. */
  recordReload({ services = [] }: DesiredState, ids: readonly string[]): void {
    for (const { pool, hosts } of services) {
      if (hosts.every((host) => this.#routes.has(`${pool} ${host}`))) continue;
      for (const id of ids) this.#getState(id).reroutedPools.add(pool);
    }
    this.#routes = new Set(
      services.flatMap(({ pool, hosts }) => hosts.map((host) => `${pool} ${host}`)),
    );
  }

  /**
   * Inspects the old workers that differ from the current ones, which have the IDs `currentIds` and
   * the servers `served`. Reads nothing about the others.
   */
  async inspect<Server extends LiveServer>(
    generations: readonly WorkerGeneration[],
    currentIds: readonly string[],
    served: readonly Server[],
  ): Promise<OldWorkerUsage<Server>> {
    this.#generations = generations;
    const ids = [
      ...currentIds,
      ...generations.flatMap(({ workers }) => workers.map(({ id }) => id)),
    ];
    for (const id of this.#states.keys()) if (!ids.includes(id)) this.#states.delete(id);
    // A current worker may have the PID of an old one that has exited.
    for (const id of currentIds) {
      const reroutedPools = this.#getState(id).reroutedPools;
      this.#states.set(id, { closed: new Set(), reroutedPools });
    }
    const usage = new Map<string, ServerUsage>();
    if (generations.length === 0) return { servers: usage, served };
    const missingPools = new Set<string>();
    const now = performance.now();
    const ready = served.filter(({ state }) => state === "ready");
    const readyKeys = new Set(ready.map(getPoolAddressKey));
    const readyPools = [...new Set(ready.map(({ pool }) => pool))];
    const isReady = (server: WorkerServer): boolean => readyKeys.has(getPoolAddressKey(server));
    for (const { workers, servers, countable } of generations) {
      const removed = countable.filter((server) => !isReady(server));
      const usable = servers.filter((server) => !server.isInMaintenance && isReady(server));
      const routed = new Set(usable.map(({ pool }) => pool));
      for (const worker of workers) {
        const state = this.#getState(worker.id);
        for (const key of state.closed) if (readyKeys.has(key)) state.closed.delete(key);
        const leaving = removed.filter((server) => !state.closed.has(getPoolAddressKey(server)));
        const missing = readyPools.filter(
          (pool) => !routed.has(pool) || state.reroutedPools.has(pool),
        );
        const subject = [...leaving.map(getPoolAddressKey), ...missing].join();
        const isIdle = state.idle?.subject === subject && now < state.idle.at + idleRecheckInterval;
        if (subject === "" || isIdle) continue;
        const activity = await worker.readActivity(now).catch(ignoreOperatorError);
        const reached = missing.filter((pool) => activity?.mayAccept(pool) ?? true);
        for (const pool of reached) missingPools.add(pool);
        const isUsed = addUsage(usage, worker, activity, leaving);
        if (!isUsed && reached.length === 0) state.idle = { subject, at: now };
      }
    }
    const mark = (server: Server): Server =>
      server.state === "ready" && missingPools.has(server.pool)
        ? { ...server, isMissingInOldWorkers: true }
        : server;
    return { servers: usage, served: served.map(mark) };
  }

  /** Ends a server's drain in the last inspected workers, and stops tracking it unless that fails. */
  async close(server: WorkerServer, scope: CloseScope): ReturnType<typeof endDrain> {
    const key = getPoolAddressKey(server);
    const targets = this.#generations.flatMap(({ workers, countable }) =>
      countable
        .filter((match) => getPoolAddressKey(match) === key)
        .flatMap((match) => workers.map((worker) => ({ worker, server: match }))),
    );
    const result = await endDrain(targets, scope, this.#remedies);
    if (result.failure === undefined)
      for (const { worker } of targets) this.#getState(worker.id).closed.add(key);
    return result;
  }

  #getState(id: string): WorkerState {
    const state = this.#states.get(id) ?? { closed: new Set(), reroutedPools: new Set() };
    this.#states.set(id, state);
    return state;
  }
}

/** Returns the {@link ProxyPlan.waits} for the pools that old workers cannot route to. */
export function describeMissingPools(servers: readonly LiveServer[]): readonly string[] {
  const pools = servers.filter((server) => server.isMissingInOldWorkers).map(({ pool }) => pool);
  return [...new Set(pools)].map(
    (pool) => `${pool}: old workers can still answer requests from the previous config`,
  );
}

/** Records in `usage` how `worker` uses `servers`. Returns false if it uses none of them. */
export function addUsage(
  usage: Map<string, ServerUsage>,
  worker: OldWorker,
  activity: WorkerActivity | undefined,
  servers: readonly WorkerServer[],
): boolean {
  const pools = [...new Set(servers.map(({ pool }) => pool))];
  const reachable = new Set(pools.filter((pool) => activity?.mayRoute(pool)));
  let isUsed = false;
  for (const server of servers) {
    const connections = activity?.listConnections(server) ?? [];
    const usesOtherPort = activity?.findOtherPort?.(server) !== undefined;
    const canSend = usesOtherPort || (!server.isInMaintenance && reachable.has(server.pool));
    if (activity !== undefined && connections.length === 0 && !canSend) continue;
    const total: ServerUsage = usage.get(getPoolAddressKey(server)) ?? {
      server,
      workerIds: [],
      connections: new Set(),
      canSend: false,
      isUnknown: false,
    };
    total.workerIds.push(worker.id);
    for (const id of connections) total.connections.add(id);
    total.canSend ||= canSend;
    total.isUnknown ||= activity === undefined;
    usage.set(getPoolAddressKey(server), total);
    isUsed = true;
  }
  return isUsed;
}
