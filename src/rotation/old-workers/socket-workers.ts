// Inspects old workers through their TCP sockets, for proxies that cannot be asked.
//
// A connection on a listening port is a client, and any other is assumed to carry a request to a
// server. A worker with more clients than such requests has a client whose request it has not
// forwarded yet. That count holds only if each client has one request, so the driver says which
// clients can have more.
import { groupBy } from "../../base/collections.ts";
import { OperatorError } from "../../base/errors.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import {
  filterConnectionsTo,
  listTcpConnections,
  type TcpConnection,
} from "../../system/network/tcp-connections.ts";
import { isStillRunning, type ProcessEntry } from "../../system/processes/processes.ts";
import type { OldWorker, WorkerActivity, WorkerServer } from "./old-worker.ts";
import { destroyTcpConnections, readTcpTraffic, type TcpTraffic } from "./socket-control.ts";

/** What a proxy's configuration allows its clients to do in an old worker. */
export interface ClientRules {
  /** Whether a request for the pool can be pending beside the client's other requests (HTTP/2). */
  isMultiplexed(pool: string, client: TcpConnection): boolean;
  /** Whether the client can send a request for the pool after its current one has ended. */
  isPersistent(pool: string, client: TcpConnection): boolean;
  /** Whether the pool has clients that do not use TCP, and that therefore cannot be seen. */
  hasHiddenClients?(pool: string): boolean;
  /** Whether a connection to another port of a removed server's IP address may be a request to it. */
  mayUseOtherPorts?(server: WorkerServer): boolean;
  /** Whether a client without a connection to a server can be closed without losing a response. */
  readonly canCloseClients: boolean;
}

export interface SocketWorkerOptions extends Pick<OldWorker, "id" | "label" | "isServing"> {
  readonly process: Pick<ProcessEntry, "pid" | "id">;
  readonly rules: ClientRules;
}

/** A worker's connections. Those without a PID may belong to any process of the same user. */
export interface WorkerSockets {
  readonly clients: readonly TcpConnection[];
  readonly outgoing: readonly TcpConnection[];
}

/** How long a client must be silent after the proxy's last data, which may be `100 Continue`. */
const minIdleTime: Millis = seconds(1);

/** Returns workers that share each scan of the socket table, which is expensive on a busy host. */
export function openSocketWorkers(workers: readonly SocketWorkerOptions[]): readonly OldWorker[] {
  const pids = workers.map(({ process }) => process.pid);
  let scan: { readonly at: Instant; readonly result: ReturnType<typeof scanSockets> } | undefined;
  return workers.map(({ process, rules, ...identity }) => {
    const readSockets = async (since: Instant): Promise<WorkerSockets> => {
      if (scan === undefined || scan.at < since)
        scan = { at: performance.now(), result: scanSockets(pids) };
      return (await scan.result)(process.pid);
    };
    const destroy = async (targets: readonly TcpConnection[]): Promise<void> => {
      // The PID may have been reused since the worker was listed.
      if (isStillRunning(process)) await destroyTcpConnections(targets.filter(isAttributed));
    };
    return {
      ...identity,
      findProcess: async () => process,
      readActivity: async (since) => deriveActivity(await readSockets(since), rules),
      async close(server, includesClients) {
        const { clients, outgoing } = await readSockets(performance.now());
        // The sockets do not show which clients are waiting, unless all of them are.
        const closesClients = includesClients && rules.canCloseClients && outgoing.length === 0;
        await destroy(closesClients ? clients : filterConnectionsTo(outgoing, server));
      },
      async closeIdleClients() {
        await destroy(await listIdleClients(await readSockets(performance.now()), rules));
      },
      async isIdle(pool) {
        const sockets = await readSockets(performance.now());
        if (sockets.outgoing.length > 0 || rules.hasHiddenClients?.(pool)) return false;
        const { length } = await listIdleClients(sockets, rules);
        return length > 0 && length === sockets.clients.length;
      },
    };
  });
}

/** Returns what a worker's sockets reveal about its requests. */
export function deriveActivity(
  { clients, outgoing }: WorkerSockets,
  rules: ClientRules,
): WorkerActivity {
  const isOpaque = ![...clients, ...outgoing].every(isAttributed);
  // A response in transit also shows that a request has been dealt with.
  const responses = clients.filter(({ unsentBytes }) => unsentBytes > 0);
  const hasWaitingClient =
    !isOpaque && clients.length > Math.max(outgoing.length, responses.length);
  const mayAccept = (pool: string): boolean =>
    hasWaitingClient || clients.some((client) => rules.isPersistent(pool, client));
  const mayHideRequest = (pool: string): boolean =>
    isOpaque ||
    rules.hasHiddenClients?.(pool) === true ||
    clients.some((client) => rules.isMultiplexed(pool, client));
  return {
    listConnections: (server) => filterConnectionsTo(outgoing, server).map(({ inode }) => inode),
    findOtherPort(server) {
      const other = outgoing.find(
        ({ remote }) => remote.ip === server.ip && remote.port !== server.port,
      );
      return other && rules.mayUseOtherPorts?.(server) ? other.remote.port : undefined;
    },
    mayAccept,
    mayRoute: (pool) => mayAccept(pool) || mayHideRequest(pool),
    hasQueuedRequest: () => false,
    servesOnly: (server) =>
      filterConnectionsTo(outgoing, server).length === outgoing.length &&
      clients.length <= outgoing.length &&
      !mayHideRequest(server.pool),
  };
}

/** Whether a client's traffic shows that it has no request in a worker with these `sockets`. */
export function isIdleClient(
  traffic: TcpTraffic | undefined,
  { outgoing }: WorkerSockets,
  rules: ClientRules,
): boolean {
  if (traffic === undefined) return false;
  const { sinceSent, sinceReceived } = traffic;
  // A browser opens connections before it has a request to send.
  if (sinceReceived === undefined) return sinceSent === undefined;
  // The sockets do not show which client a request to a server belongs to, so there must be none.
  if (!rules.canCloseClients || outgoing.length > 0 || sinceSent === undefined) return false;
  return sinceSent >= minIdleTime && sinceSent <= sinceReceived;
}

async function listIdleClients(
  sockets: WorkerSockets,
  rules: ClientRules,
): Promise<readonly TcpConnection[]> {
  const candidates = sockets.clients.filter((it) => isAttributed(it) && it.unsentBytes === 0);
  const traffic = await readTcpTraffic(candidates);
  return candidates.filter(({ inode }) => isIdleClient(traffic.get(inode), sockets, rules));
}

async function scanSockets(pids: readonly number[]): Promise<(pid: number) => WorkerSockets> {
  const connections = await listTcpConnections(pids);
  if (connections === undefined) throw new OperatorError("cannot read the proxy's sockets");
  const byPid = groupBy(connections, ({ pid }) => pid);
  return (pid) => {
    const held = [...(byPid.get(pid) ?? []), ...(byPid.get(undefined) ?? [])];
    return {
      clients: held.filter(({ isIncoming }) => isIncoming),
      outgoing: held.filter(({ isIncoming }) => !isIncoming),
    };
  };
}

/** A connection without a PID may belong to a current worker, so it must never be closed. */
function isAttributed({ pid }: TcpConnection): boolean {
  return pid !== undefined;
}
