import { readProcessEntry } from "../../system/processes.js";
import type { BalancerConfig } from "../config/config.js";
import type { DesiredState, LiveServer } from "../model.js";
import { isExclusivePool, selectCountedServers } from "../removed-servers.js";
import {
  closeOldWorkerConnections,
  inspectOldWorkers,
  type TerminationScope,
} from "./old-workers.js";
import type { NginxWorker } from "./processes.js";
import { createMemberAssigner } from "./server-lines.js";
import type { RemovedServer, WorkerConfigTracker } from "./worker-config-tracker.js";

/**
 * Tracks the servers that a reload has removed until no old worker can use them. /proc is only
 * scanned while there is such a server, however long the old workers themselves keep running.
 */
export class NginxDrainMonitor {
  readonly #tracker: WorkerConfigTracker;
  readonly #config: BalancerConfig;

  constructor(tracker: WorkerConfigTracker, config: BalancerConfig) {
    this.#tracker = tracker;
    this.#config = config;
  }

  /**
   * Returns the servers that are not in `served` but that an old worker may still use. `desired`
   * identifies the members of hand-written lines.
   */
  async observe(
    workers: readonly NginxWorker[],
    served: readonly LiveServer[],
    desired: DesiredState | undefined,
  ): Promise<readonly LiveServer[]> {
    const found = this.#tracker.listRemovedServers(workers, served);
    const assignMember = createMemberAssigner(found.length === 0 ? undefined : desired);
    const removed = found.map((item) => ({ ...item, server: assignMember(item.server) }));
    // `workers` may predate a reload that has just been recorded, so it cannot prove an exit.
    await this.#tracker.prune(isWorkerRunning);
    const counted = selectCountedServers(removed, served, this.#config);
    if (counted.length === 0) return [];
    const getUsage = await inspectOldWorkers(workers.filter((worker) => worker.isShuttingDown));
    const observed = counted.flatMap(({ server }): LiveServer[] => {
      const item = mergeByAddress(server, removed);
      const { connections, undecided } = getUsage(item);
      const inUse = connections.length;
      // The workers of a second master accept new connections until the operator stops it.
      if (item.workers.some(isAccepting)) return [{ ...server, inUse }];
      const hasUncountedConnections = undecided.length > 0;
      if (inUse === 0 && !hasUncountedConnections) return [];
      return [{ ...server, state: "drain", inUse, hasUncountedConnections }];
    });
    const idle = new Set(counted.map(({ server }) => server.name));
    for (const { name } of observed) idle.delete(name);
    this.#tracker.forget(removed.filter(({ server }) => idle.has(server.name)));
    return observed;
  }

  /**
   * Closes the connections to a removed server and returns how many were closed. `isDown` is true
   * if the server was removed because it failed, rather than for a drain.
   */
  async closeConnections(
    server: LiveServer,
    isDown: boolean,
    workers: readonly NginxWorker[],
    served: readonly LiveServer[],
  ): Promise<number> {
    const removed = this.#tracker
      .listRemovedServers(workers, served)
      .filter((item) => item.server.name === server.name);
    const item = mergeByAddress(server, removed);
    if (item.workers.length === 0 || item.workers.some(isAccepting)) return 0;
    // Disconnecting a worker's other clients is justified only to prevent writes to an old primary.
    // Requests to a dead server fail anyway.
    const sharedScope: TerminationScope = isDown ? "none" : "dedicated";
    const scope = isExclusivePool(this.#config, server.pool)
      ? "holders-and-undecided"
      : sharedScope;
    const oldWorkers = workers.filter((worker) => worker.isShuttingDown);
    const closed = await closeOldWorkerConnections(item, oldWorkers, scope);
    this.#tracker.forget(removed);
    return closed;
  }
}

/** Returns `server` with the workers that have its address in any pool. */
function mergeByAddress(server: LiveServer, removed: readonly RemovedServer[]): RemovedServer {
  const workers = removed.flatMap((item) => (item.server.name === server.name ? item.workers : []));
  return { server, workers: [...new Set(workers)] };
}

function isAccepting({ isShuttingDown }: NginxWorker): boolean {
  return !isShuttingDown;
}

async function isWorkerRunning(id: string): Promise<boolean> {
  return (await readProcessEntry(Number.parseInt(id, 10)))?.id === id;
}
