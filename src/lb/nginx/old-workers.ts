import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError } from "../../base/errors.js";
import { getErrnoCode } from "../../base/system-errors.js";
import type { Millis } from "../../base/units.js";
import { readListeningSockets } from "../../system/listening-sockets.js";
import { isStillRunning } from "../../system/processes.js";
import {
  filterConnectionsTo,
  listTcpConnections,
  type TcpConnection,
} from "../../system/tcp-connections.js";
import { destroyTcpConnections } from "../destroy-connections.js";
import { toFileSystemError } from "../file/disk.js";
import type { LiveServer } from "../model.js";
import type { NginxWorker } from "./processes.js";
import type { RemovedServer } from "./worker-config-tracker.js";

// nginx reports nothing about its old workers, so their use of a removed server is read from /proc.
//
// An old worker closes its idle connections, so each remaining connection to a server carries a
// request. The worker may also have a client whose request it has not forwarded yet, such as a slow
// upload that it is buffering. That request can still go to any server of the worker's config.

/** How the old workers use a removed server. */
interface ServerUsage {
  readonly connections: readonly TcpConnection[];
  /** The workers that have, or may have, one of those connections. */
  readonly holders: readonly NginxWorker[];
  /** The subset of `holders` that is known to serve only requests to this server. */
  readonly dedicated: readonly NginxWorker[];
  /** The workers that may still open a connection to the server. */
  readonly undecided: readonly NginxWorker[];
}

/** Which old workers may be terminated to stop them from using a server. */
export type TerminationScope = "none" | "dedicated" | "holders-and-undecided";

/** Maximum number of attempts to close the connections, and the delay between attempts. */
const maxCloseAttempts = 5;
const closeRetryDelay: Millis = 100;

/** Maximum number of checks that a terminated worker has exited, and the delay between checks. */
const maxExitChecks = 100;
const exitCheckInterval: Millis = 20;

/**
 * Reads the connections of `workers` once, and returns a function that reports how they use a given
 * server.
 */
export async function inspectOldWorkers(
  workers: readonly NginxWorker[],
): Promise<(removed: RemovedServer) => ServerUsage> {
  const [first] = workers;
  const [all, listeners = []] = await Promise.all([
    listTcpConnections(workers.map(({ pid }) => pid)),
    first && readListeningSockets(first.pid).then((found) => found ?? readListeningSockets()),
  ]);
  const listenPorts = new Set(listeners.map(({ port }) => port));
  const byPid = new Map<number | undefined, TcpConnection[]>();
  for (const connection of all ?? []) {
    const held = byPid.get(connection.pid) ?? [];
    byPid.set(connection.pid, held);
    held.push(connection);
  }
  const isOpaque = all === undefined || byPid.has(undefined);
  const isUndecided = ({ pid }: NginxWorker): boolean =>
    isOpaque || hasUnforwardedRequest(byPid.get(pid) ?? [], listenPorts);
  const undecidedIds = new Set(workers.filter(isUndecided).map(({ id }) => id));
  return ({ server, workers: configured }) => {
    const connections = filterConnectionsTo(all ?? [], server);
    const pids = new Set(connections.map(({ pid }) => pid));
    const isUnattributed = all === undefined || pids.has(undefined);
    const holders = isUnattributed ? configured : workers.filter(({ pid }) => pids.has(pid));
    const dedicated = isUnattributed
      ? []
      : holders.filter(({ pid }) => servesOnly(server, byPid.get(pid) ?? [], listenPorts));
    const undecided = configured.filter(({ id }) => undecidedIds.has(id));
    return { connections, holders, dedicated, undecided };
  };
}

/**
 * Whether a worker may have a request for which it has not selected a server yet. A request is
 * known to have a server if it has an upstream connection or a response in transit.
 */
export function hasUnforwardedRequest(
  connections: readonly Pick<TcpConnection, "local" | "unsentBytes">[],
  listenPorts: ReadonlySet<number>,
): boolean {
  const clients = connections.filter(({ local }) => listenPorts.has(local.port));
  const receiving = clients.filter(({ unsentBytes }) => unsentBytes > 0);
  return clients.length > Math.max(connections.length - clients.length, receiving.length);
}

/** Whether all of a worker's upstream connections go to `server`, and it has no other clients. */
function servesOnly(
  server: LiveServer,
  connections: readonly TcpConnection[],
  listenPorts: ReadonlySet<number>,
): boolean {
  const upstream = connections.filter(({ local }) => !listenPorts.has(local.port));
  const clientCount = connections.length - upstream.length;
  const count = filterConnectionsTo(upstream, server).length;
  return count === upstream.length && clientCount <= count;
}

/**
 * Closes the old workers' connections to a removed server and returns how many were closed.
 *
 * The kernel is asked to reset exactly those connections. If it cannot, the workers in `scope` are
 * terminated. Throws OperatorError if that fails, or if a worker outside `scope` would have to be
 * terminated.
 */
export async function closeOldWorkerConnections(
  removed: RemovedServer,
  oldWorkers: readonly NginxWorker[],
  scope: TerminationScope,
): Promise<number> {
  const inspect = async () => (await inspectOldWorkers(oldWorkers))(removed);
  const selectWorkers = ({ holders, undecided }: ServerUsage) =>
    scope === "holders-and-undecided" ? [...new Set([...holders, ...undecided])] : holders;
  const seen = new Set<string>();
  let usage = await inspect();
  // nginx may retry a request on the same server, and a worker that has not selected a server yet
  // usually does so soon, so one attempt is not enough.
  for (let attempt = 0; attempt < maxCloseAttempts; attempt += 1) {
    if (selectWorkers(usage).length === 0) break;
    // A connection without a PID may belong to another program of the same user.
    const targets = usage.connections.filter(({ pid }) => pid !== undefined);
    if (targets.length < usage.connections.length) break;
    if (targets.some(({ inode }) => seen.has(inode))) break;
    for (const { inode } of targets) seen.add(inode);
    await destroyTcpConnections(targets);
    await sleep(closeRetryDelay);
    usage = await inspect();
  }
  for (const { inode } of usage.connections) seen.add(inode);
  if (scope === "none") return seen.size - usage.connections.length;
  if (scope === "dedicated" && usage.dedicated.length < usage.holders.length) {
    throw new OperatorError(
      `old nginx workers are still connected to ${removed.server.name} and may also be serving other requests; grant the agent CAP_NET_ADMIN and CAP_SYS_PTRACE and install ss (iproute2), or set worker_shutdown_timeout in nginx.conf`,
    );
  }
  await Promise.all(selectWorkers(usage).map((worker) => terminateWorker(worker, removed.server)));
  return seen.size;
}

async function terminateWorker(worker: NginxWorker, { name }: LiveServer): Promise<void> {
  const { pid } = worker;
  const failure = `cannot close the connections to ${name} in an old nginx worker (process ${pid})`;
  try {
    if (isStillRunning(worker)) process.kill(pid, "SIGTERM");
  } catch (error) {
    if (getErrnoCode(error) !== "ESRCH") throw toFileSystemError(failure, error);
  }
  for (let check = 0; isStillRunning(worker); check += 1) {
    if (check >= maxExitChecks) throw new OperatorError(`${failure}: it ignored SIGTERM`);
    await sleep(exitCheckInterval);
  }
}
