// After a reload, the previous workers finish their connections with the servers that they had. They
// can also start new requests: a client may be idle, queued or still uploading its request.
//
// This module holds the model that all drivers share: which workers can still send a request to
// which server, and how many connections they have to it. A driver supplies the workers and their
// servers. A worker that cannot be inspected counts as using every server, and is never acted on.
//
// A drain is confirmed as soon as no worker uses the server. `endDrain` is the rule for its deadline.
import { formatHostPort } from "../../base/cluster/address.ts";
import { ignoreOperatorError } from "../../base/errors.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import type { SocketHolder } from "../../system/network/socket-holder.ts";
import { trySyscall } from "../../system/paths.ts";
import {
  isKnownProxy,
  isStillRunning,
  type ProcessEntry,
} from "../../system/processes/processes.ts";
import type { CloseResult, LiveServer } from "../model/live-state.ts";
import { waitUntilIdle } from "./master-signals.ts";

/** A server in the configuration of an old worker. */
export interface WorkerServer extends Pick<LiveServer, "pool" | "name" | "ip" | "port"> {
  /** True if the worker sends it no new requests. */
  readonly isInMaintenance?: boolean;
  /** True if the worker may not have the server at all. */
  readonly isGuessed?: boolean;
  /** True if `port` is not the service's port, so that its connections cannot be counted. */
  readonly isPortUnknown?: boolean;
}

/** A snapshot of an old worker's connections. */
export interface WorkerActivity {
  /** Returns an ID for each connection to the server. Workers that share one give it the same ID. */
  listConnections(server: WorkerServer): readonly string[];
  /**
   * Returns another port of the server's IP address that the worker is connected to, if the server may
   * own it. So may an unrelated service, so the connection is only a possible request and is never closed.
   */
  findOtherPort?(server: WorkerServer): number | undefined;
  /** Whether the worker has a client that can still send it a request for the pool. */
  mayAccept(pool: string): boolean;
  /** Like {@link mayAccept}, but also true if the worker may already hold such a request. */
  mayRoute(pool: string): boolean;
  /** Whether the worker is known to hold a request that waits for one of the pool's servers. */
  hasQueuedRequest(pool: string): boolean;
  /** Whether the worker is known to have no clients other than those of the server. */
  servesOnly(server: WorkerServer): boolean;
}

/** Access to one old worker. The methods throw OperatorError if it cannot be inspected. */
export interface OldWorker {
  /** Distinguishes the worker from the proxy's other workers. */
  readonly id: string;
  /** Names the worker in messages, such as `old nginx worker 812`. */
  readonly label: string;
  /**
   * Names a program that was connected to the server in the last snapshot. Present only if the worker
   * stands for processes that may not belong to the proxy.
   */
  readonly identifyHolder?:
    | ((server: WorkerServer) => Promise<SocketHolder | undefined>)
    | undefined;
  /** Returns the worker's activity. A snapshot that was started after `since` may be reused. */
  readActivity(since: Instant): Promise<WorkerActivity>;
  /**
   * Tries to close the connections to a server, and optionally the clients that may reach it. Absent
   * if they must be left alone.
   */
  readonly close?: ((server: WorkerServer, includesClients: boolean) => Promise<void>) | undefined;
  /** Tries to close the clients that may reach the pool and that are known to have no request. */
  closeIdleClients(pool: string): Promise<void>;
  /** Whether all of the worker's clients are known to have no request. */
  isIdle(pool: string): Promise<boolean>;
  /** Returns the worker's process, or undefined if it is not visible. */
  findProcess(): Promise<Pick<ProcessEntry, "pid" | "id"> | undefined>;
  /** Whether the worker turns out to be serving, as it can during a reload or an upgrade. */
  isServing(): Promise<boolean>;
}

/**
 * How far to go to keep a worker from using a server. Each scope includes the ones before it.
 *
 * - `connections`: try to close its connections to a failed server, which refuses requests anyway.
 * - `clients`: drain a server. Close the clients without a request too, which HTTP clients expect
 *   (RFC 9112, section 9.5). If closing fails, stop the worker, provided that it has no other
 *   requests. A request without a server is never aborted, because it may go to another one.
 * - `worker`: fence a former primary. Close all clients that may reach it, or else stop the worker.
 */
export type CloseScope = "connections" | "clients" | "worker";

/** A server as one worker has it. */
interface CloseTarget {
  readonly worker: OldWorker;
  readonly server: WorkerServer;
}

/** A worker that may still use the server. `activity` is undefined if it cannot be inspected. */
interface Remainder extends CloseTarget {
  readonly activity: WorkerActivity | undefined;
  readonly connections: readonly string[];
}

/** What the operator of a proxy can do about a drain that does not end cleanly. */
export interface DrainRemedies {
  /** The settings that give a long request more time. */
  readonly deadline: string;
  /** How to end the connections that gossipd cannot close. This would cut a long request too. */
  readonly requests: string;
  /** The settings that limit how long a client can stay connected without a request. */
  readonly idleTimeouts: string;
}

/** The {@link DrainRemedies.deadline} of a pool in `lb.json`, whose own limit takes precedence. */
export const poolDeadline = 'the drain timeout (or "drain_limit", if set)';

/** The {@link DrainRemedies.idleTimeouts} of the proxies that gossipd knows, by process name. */
export const idleTimeouts = {
  haproxy: '"timeout http-keep-alive" and "timeout http-request"',
  nginx: "client_header_timeout or worker_shutdown_timeout",
} as const;

/** A proxy may retry a request on the same server, so one attempt to close is not enough. */
const maxCloseAttempts = 3;

/** Connections close and workers exit asynchronously, so we poll until they are gone. */
const pollInterval: Millis = 20;
const closeTimeout: Millis = 100;
const exitTimeout: Millis = seconds(2);

/**
 * Ends a drain at its deadline. Closes what `scope` allows, and judges what is left: a request that
 * is known to be bound for the server is a failure, and one that is only possible is a warning. For
 * a former primary, a possible request is a failure too.
 */
export async function endDrain(
  targets: readonly CloseTarget[],
  scope: CloseScope,
  remedies: DrainRemedies,
): Promise<CloseResult & { readonly closed: number }> {
  const { closed, remaining } = await closeConnections(targets, scope);
  const [first] = remaining;
  if (first === undefined || scope === "connections") return { closed };
  const failures = scope === "worker" ? remaining : remaining.filter(holdsRequest);
  // A known worker is reported first, because identifying any other process takes a search of /proc.
  const failed = failures.find(({ worker }) => worker.identifyHolder === undefined) ?? failures[0];
  if (failed !== undefined)
    return { closed, failure: await explainFailure(failed, selectRemedy(scope, remedies)) };
  // A client whose request goes to another server can look like one that has yet to send a request.
  const remedy = `for a long request to any server, raise ${remedies.deadline}; for an idle client, set ${remedies.idleTimeouts} below the drain timeout`;
  return { closed, warning: `${describe(first)}; ${remedy}` };
}

async function closeConnections(
  targets: readonly CloseTarget[],
  scope: CloseScope,
): Promise<{ readonly closed: number; readonly remaining: readonly Remainder[] }> {
  const seen = new Set<string>();
  // A connection that was left alone has not been closed, even if it ends meanwhile.
  const closed = new Set<string>();
  const inspect = async (candidates: readonly CloseTarget[]): Promise<readonly Remainder[]> => {
    const since = performance.now();
    const unfinished: Remainder[] = [];
    for (const { worker, server } of candidates) {
      const activity = await worker.readActivity(since).catch(ignoreOperatorError);
      const connections = activity?.listConnections(server) ?? [];
      for (const id of connections) seen.add(id);
      if (worker.close !== undefined) for (const id of connections) closed.add(id);
      if (activity === undefined || connections.length > 0 || canReach(activity, server, scope))
        unfinished.push({ worker, server, activity, connections });
    }
    return unfinished;
  };
  let remaining = await inspect(targets);
  const isClosing = async (): Promise<boolean> => {
    remaining = await inspect(remaining);
    // A queued request is not closed, so there is nothing to wait for.
    return remaining.some(
      ({ activity, connections, server }) =>
        scope === "worker" || connections.length > 0 || !activity?.hasQueuedRequest(server.pool),
    );
  };
  for (let attempt = 0, known = -1; attempt < maxCloseAttempts && seen.size > known; attempt += 1) {
    known = seen.size;
    // Closing also fails if the worker exits meanwhile, so only the final state counts.
    for (const target of remaining) await closeInWorker(target, scope).catch(ignoreOperatorError);
    await waitUntilIdle(isClosing, closeTimeout, pollInterval);
  }
  const stopped = await Promise.all(
    remaining.map(async (target) => (await mayStop(target, scope)) && stopWorker(target.worker)),
  );
  remaining = remaining.filter((_, index) => !stopped[index]);
  for (const id of remaining.flatMap(({ connections }) => connections)) closed.delete(id);
  return { closed: closed.size, remaining };
}

async function closeInWorker(target: Remainder, scope: CloseScope): Promise<void> {
  const { worker, server, activity } = target;
  if (activity === undefined || !(await isOld(worker))) return;
  const hasClients = canReach(activity, server, scope);
  await worker.close?.(server, hasClients && scope === "worker");
  if (hasClients && scope === "clients") await worker.closeIdleClients(server.pool);
}

async function mayStop(target: Remainder, scope: CloseScope): Promise<boolean> {
  const { worker, server, activity, connections } = target;
  if (activity === undefined || scope === "connections") return false;
  if (connections.length > 0) return scope === "worker" || activity.servesOnly(server);
  if (server.isGuessed) return false;
  return (
    scope === "worker" || (await worker.isIdle(server.pool).catch(ignoreOperatorError)) === true
  );
}

/** Whether the worker may have or start a request to the server that `scope` does not tolerate. */
function canReach(activity: WorkerActivity, server: WorkerServer, scope: CloseScope): boolean {
  if (scope === "connections") return false;
  if (activity.findOtherPort?.(server) !== undefined) return true;
  return !server.isInMaintenance && activity.mayRoute(server.pool);
}

function holdsRequest({ server, activity, connections }: Remainder): boolean {
  return connections.length > 0 || activity?.hasQueuedRequest(server.pool) === true;
}

/** A long request, a stream and an idle connection look alike, but need opposite remedies. */
function selectRemedy(scope: CloseScope, { deadline, requests }: DrainRemedies): string {
  // A former primary is fenced at failover, whatever the deadline is.
  if (scope === "worker") return requests;
  return `for a long request, raise ${deadline}; for a stream or an idle connection, ${requests}`;
}

async function explainFailure(failed: Remainder, remedy: string): Promise<string> {
  const holder = await failed.worker.identifyHolder?.(failed.server).catch(ignoreOperatorError);
  const problem = describe(failed, holder?.label);
  if (holder === undefined || isKnownProxy(holder.program ?? "")) return `${problem}; ${remedy}`;
  // The program could be a metrics scraper, but also a second proxy.
  return `${problem}; if it is not a proxy, make it close idle connections or use another port; otherwise, ${remedy}`;
}

function describe(
  { worker, server, activity, connections }: Remainder,
  label: string = worker.label,
): string {
  if (activity === undefined) return `cannot list the connections of ${label}`;
  const address = server.isPortUnknown ? server.ip : formatHostPort(server.ip, server.port);
  if (connections.length > 0) return `${label} is still connected to ${address}`;
  const otherPort = activity.findOtherPort?.(server);
  if (otherPort !== undefined)
    return `${label} is still connected to ${formatHostPort(server.ip, otherPort)}, which may belong to the server`;
  return activity.hasQueuedRequest(server.pool)
    ? `${label} has queued requests that it can send to ${address}`
    : `${label} has clients that can still send requests to ${address}`;
}

/** Returns false if the worker is serving, or if that cannot be determined. */
async function isOld(worker: OldWorker): Promise<boolean> {
  return (await worker.isServing().catch(ignoreOperatorError)) === false;
}

/** Terminates a worker and returns whether it has exited. */
async function stopWorker(worker: OldWorker): Promise<boolean> {
  if (!(await isOld(worker))) return false;
  const entry = await worker.findProcess().catch(ignoreOperatorError);
  if (entry === undefined) return false;
  // The PID of a worker that has exited may already belong to another process.
  const isSignalled = isStillRunning(entry) && trySyscall(() => process.kill(entry.pid, "SIGTERM"));
  return waitUntilIdle(() => isStillRunning(entry), isSignalled ? exitTimeout : 0, pollInterval);
}
