// Inspects old workers through their TCP sockets, for proxies that cannot be asked.
//
// A connection on a listening port is a client, and any other is assumed to carry a request to a
// server. A worker with more clients than such requests has a client whose request it has not
// forwarded yet. That count holds only if each client has one request, so the driver says which
// clients can have more.
import { formatHostPort } from "../../../base/cluster/address.js";
import { groupBy } from "../../../base/collections.js";
import { OperatorError } from "../../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import { readListeningSockets } from "../../../system/listening-sockets.js";
import { isStillRunning, type ProcessEntry } from "../../../system/processes.js";
import type { SocketTableRow } from "../../../system/socket-table.js";
import {
  filterConnectionsTo,
  listNamespaceConnections,
  listTcpConnections,
  type TcpConnection,
} from "../../../system/tcp-connections.js";
import type { OldWorker, WorkerActivity } from "./old-worker.js";
import { runProgram } from "./run-program.js";

/** What a proxy's configuration allows its clients to do in an old worker. */
export interface ClientRules {
  /** Whether a request for the pool can be pending beside the client's other requests (HTTP/2). */
  isMultiplexed(pool: string, client: TcpConnection): boolean;
  /** Whether the client can send a request for the pool after its current one has ended. */
  isPersistent(pool: string, client: TcpConnection): boolean;
  /** Whether the pool has clients that do not use TCP, and that therefore cannot be seen. */
  hasHiddenClients?(pool: string): boolean;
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

/** Maximum number of connections per run of `ss`, which limits the size of its filter. */
const batchSize = 100;

const timeout: Millis = seconds(2);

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
    return {
      ...identity,
      findProcess: async () => process,
      readActivity: async (since) => deriveActivity(await readSockets(since), rules),
      async close(server, includesClients) {
        const { clients, outgoing } = await readSockets(performance.now());
        // The sockets do not show which clients are waiting, unless all of them are.
        const closesClients = includesClients && rules.canCloseClients && outgoing.length === 0;
        const targets = closesClients ? clients : filterConnectionsTo(outgoing, server);
        // The PID may have been reused since the worker was listed.
        if (isStillRunning(process)) await destroyTcpConnections(targets.filter(isAttributed));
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
    mayAccept,
    mayRoute: (pool) => mayAccept(pool) || mayHideRequest(pool),
    servesOnly: (server) =>
      filterConnectionsTo(outgoing, server).length === outgoing.length &&
      clients.length <= outgoing.length &&
      !mayHideRequest(server.pool),
  };
}

/**
 * Asks the kernel to reset individual TCP connections of another process, using `ss --kill`.
 *
 * This needs iproute2, CAP_NET_ADMIN and a kernel with CONFIG_INET_DIAG_DESTROY, and it only
 * reaches the network namespace of this process. `ss` exits with status 0 even if it closed
 * nothing, so the caller must list the connections again to learn the result.
 */
export async function destroyTcpConnections(targets: readonly SocketTableRow[]): Promise<void> {
  // The addresses of a connection in another namespace may match an unrelated one in ours.
  const local = new Set((await listNamespaceConnections("self"))?.map(({ inode }) => inode));
  const connections = targets.filter(({ inode }) => local.has(inode));
  for (let start = 0; start < connections.length; start += batchSize) {
    const filter = connections
      .slice(start, start + batchSize)
      .map(({ local, remote }) => {
        const [from, to] = [local, remote].map(({ ip, port }) => formatHostPort(ip, port));
        return `( src ${from} and dst ${to} )`;
      })
      .join(" or ");
    const argv = ["ss", "--kill", "--tcp", "--numeric", ...filter.split(" ")];
    const { failure } = await runProgram(argv, { timeout });
    if (failure !== undefined) return;
  }
}

async function scanSockets(pids: readonly number[]): Promise<(pid: number) => WorkerSockets> {
  const connections = await listTcpConnections(pids);
  if (connections === undefined) throw new OperatorError("cannot read the proxy's sockets");
  const byPid = groupBy(connections, ({ pid }) => pid);
  // Any of the workers shows the listeners of their network namespace, unless it has just exited.
  let listeners: Awaited<ReturnType<typeof readListeningSockets>>;
  for (const pid of pids) listeners ??= await readListeningSockets(pid);
  const ports = new Set(listeners?.map(({ port }) => port));
  return (pid) => {
    const held = [...(byPid.get(pid) ?? []), ...(byPid.get(undefined) ?? [])];
    return {
      clients: held.filter(({ local }) => ports.has(local.port)),
      outgoing: held.filter(({ local }) => !ports.has(local.port)),
    };
  };
}

/** A connection without a PID may belong to a current worker, so it must never be closed. */
function isAttributed({ pid }: TcpConnection): boolean {
  return pid !== undefined;
}
