import { ignoreOperatorError } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import { compareByPoolAndName, type LiveServer } from "../model.js";
import { getAddressKey, type HaproxyServer } from "./haproxy-server.js";
import type { HaproxyPoolLayout } from "./observe.js";
import { type CloseScope, closeOldWorkerConnections, type OldWorker } from "./old-worker.js";
import {
  inferPoolServers,
  type PoolServer,
  type ServerSnapshot,
  selectPoolServers,
} from "./old-worker-servers.js";

/**
 * Maximum number of old workers to query, newest first. The reload throttle normally keeps their
 * number far below this. The connections of any others count as unknown.
 */
const maxQueriedWorkers = 64;

/**
 * Minimum interval between inspections of a worker that no longer uses any server that is out of
 * rotation. It may live for hours, and listing its connections is expensive.
 */
const finishedRecheckInterval: Millis = seconds(5);

/** The old workers' combined usage of one server address. */
interface Usage {
  sessions: number;
  canSend: boolean;
  isUnknown: boolean;
  /** The server in the newest worker that uses it, with that worker's PID. */
  readonly server: PoolServer;
  readonly pid: number;
}

/** Adds the connections of old workers to the servers that are out of rotation, and closes them. */
export class OldWorkerTracker {
  readonly #isExclusive: (pool: string) => boolean;
  /**
   * The last known servers of each worker, in case it cannot be queried. Pruned when workers exit.
   */
  readonly #lastServers = new Map<number, ServerSnapshot>();
  /** The old workers at the last inspection, each with the servers that it may use. */
  #inspected: readonly { readonly worker: OldWorker; readonly servers: readonly PoolServer[] }[] =
    [];
  /**
   * The addresses that each worker no longer uses, with the time of that observation. Pruned when
   * workers exit.
   */
  readonly #finished = new Map<number, { readonly addresses: string; readonly at: Instant }>();

  constructor(isExclusive: (pool: string) => boolean) {
    this.#isExclusive = isExclusive;
  }

  /**
   * Merges the `servers` of the current worker `pid` with the connections of the old `workers`.
   * A server that only old workers have is listed as well.
   */
  async inspect(
    pid: number,
    servers: readonly HaproxyServer[],
    workers: readonly OldWorker[],
    pools: readonly HaproxyPoolLayout[],
  ): Promise<readonly HaproxyServer[]> {
    const pids = new Set(workers.map((worker) => worker.pid));
    for (const byPid of [this.#lastServers, this.#finished]) {
      for (const known of byPid.keys()) if (!pids.has(known)) byPid.delete(known);
    }
    this.#lastServers.set(pid, { servers, isObserved: true });
    const usage = new Map<string, Usage>();
    const inspected = [];
    const ready = new Set(
      workers.length === 0
        ? []
        : servers.filter(({ state }) => state === "ready").map(getAddressKey),
    );
    for (const [index, worker] of workers.entries()) {
      const isQueried = index < maxQueriedWorkers;
      const listed = isQueried ? await worker.listServers().catch(ignoreOperatorError) : undefined;
      const snapshot = this.#lastServers.get(worker.pid) ?? { servers, isObserved: false };
      this.#lastServers.set(worker.pid, snapshot);
      const candidates = listed
        ? selectPoolServers(listed, pools)
        : inferPoolServers(snapshot, servers, pools, this.#isExclusive);
      inspected.push({ worker, servers: candidates });
      const leaving = candidates.filter((server) => !ready.has(getAddressKey(server)));
      const addresses = leaving.map(getAddressKey).join();
      const finished = this.#finished.get(worker.pid);
      const at = performance.now();
      const isFinished =
        finished?.addresses === addresses && at < finished.at + finishedRecheckInterval;
      if (leaving.length === 0 || isFinished) continue;
      if (await addUsage(usage, worker, leaving, isQueried)) this.#finished.delete(worker.pid);
      else this.#finished.set(worker.pid, { addresses, at });
    }
    this.#inspected = inspected;
    return usage.size === 0 ? servers : mergeUsage(servers, usage);
  }

  /**
   * Closes the old workers' connections to a server. Throws OperatorError if any remain, after trying
   * every worker.
   */
  async close(server: LiveServer, scope: CloseScope): Promise<void> {
    const errors: unknown[] = [];
    const key = getAddressKey(server);
    for (const { worker, servers } of this.#inspected) {
      for (const match of servers.filter((candidate) => getAddressKey(candidate) === key)) {
        await closeOldWorkerConnections(worker, match, scope).catch((error: unknown) =>
          errors.push(error),
        );
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}

/** Records in `usage` how `worker` uses `servers`. Returns false if it uses none of them. */
async function addUsage(
  usage: Map<string, Usage>,
  worker: OldWorker,
  servers: readonly PoolServer[],
  isQueried: boolean,
): Promise<boolean> {
  let isUsed = false;
  const activity = isQueried ? await worker.readActivity().catch(ignoreOperatorError) : undefined;
  const backends = [...new Set(servers.map(({ backend }) => backend))];
  const reachable = backends.filter((backend) => activity?.hasWaitingClients(backend));
  for (const server of servers) {
    const sessions = activity?.countSessions(server) ?? 0;
    const canSend = !server.isInMaintenance && reachable.includes(server.backend);
    if (activity !== undefined && sessions === 0 && !canSend) continue;
    const key = getAddressKey(server);
    const total = usage.get(key) ?? {
      sessions: 0,
      canSend: false,
      isUnknown: false,
      server,
      pid: worker.pid,
    };
    total.sessions += sessions;
    total.canSend ||= canSend;
    total.isUnknown ||= activity === undefined;
    usage.set(key, total);
    isUsed = true;
  }
  return isUsed;
}

function mergeUsage(
  servers: readonly HaproxyServer[],
  usage: ReadonlyMap<string, Usage>,
): readonly HaproxyServer[] {
  const unmatched = new Map(usage);
  const combine = (server: HaproxyServer, used: Usage, current?: HaproxyServer): HaproxyServer => ({
    ...server,
    state: used.canSend ? "drain" : server.state,
    inUse: server.inUse + used.sessions,
    ...(used.isUnknown && { hasUncountedConnections: true }),
    isOnlyInOldWorkers: current === undefined || current.state === "maint",
    oldWorkers: { sessions: used.sessions, canSend: used.canSend, current },
  });
  const merged = servers.map((server) => {
    const key = getAddressKey(server);
    const used = unmatched.get(key);
    unmatched.delete(key);
    return used === undefined ? server : combine(server, used, server);
  });
  for (const used of unmatched.values()) {
    const { pool, ip, port } = used.server;
    const name = `${used.server.name}@${used.pid}`;
    const server = { pool, name, node: undefined, ip, port, weight: 0, up: true, inUse: 0 };
    merged.push(combine({ ...server, state: "drain" }, used));
  }
  return merged.sort(compareByPoolAndName);
}
