// After a reload, the previous workers finish their connections with the servers that they had. They
// can also start new requests: a client may be idle, queued or still uploading its request.
//
// This module holds the model that all drivers share: which workers can still send a request to
// which server, and how many connections they have to it. A driver supplies the workers and their
// servers. A worker that cannot be inspected counts as using every server, and is never acted on.
import { setTimeout as sleep } from "node:timers/promises";
import { formatHostPort } from "../../../base/cluster/address.js";
import { ignoreOperatorError } from "../../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import { trySyscall } from "../../../system/paths.js";
import { isStillRunning, type ProcessEntry } from "../../../system/processes.js";
import type { LiveServer } from "../../model/live-state.js";

/** A server in the configuration of an old worker. */
export interface WorkerServer extends Pick<LiveServer, "pool" | "name" | "ip" | "port"> {
  /** True if the worker sends it no new requests. */
  readonly isInMaintenance?: boolean;
  /** True if the worker may not have the server at all. */
  readonly isGuessed?: boolean;
}

/** A snapshot of an old worker's connections. */
export interface WorkerActivity {
  /** Returns an ID for each connection to the server. Workers that share one give it the same ID. */
  listConnections(server: WorkerServer): readonly string[];
  /** Whether the worker has a client that can still send it a request for the pool. */
  mayAccept(pool: string): boolean;
  /** Like {@link mayAccept}, but also true if the worker may already hold such a request. */
  mayRoute(pool: string): boolean;
  /** Whether the worker is known to have no clients other than those of the server. */
  servesOnly(server: WorkerServer): boolean;
}

/** Access to one old worker. The methods throw OperatorError if it cannot be inspected. */
export interface OldWorker {
  /** Distinguishes the worker from the proxy's other workers. */
  readonly id: string;
  /** Names the worker in messages, such as `old nginx worker 812`. */
  readonly label: string;
  /** Returns the worker's activity. A snapshot that was started after `since` may be reused. */
  readActivity(since: Instant): Promise<WorkerActivity>;
  /** Tries to close the connections to a server, and optionally the clients that may reach it. */
  close(server: WorkerServer, includesClients: boolean): Promise<void>;
  /** Returns the worker's process, or undefined if it is not visible. */
  findProcess(): Promise<Pick<ProcessEntry, "pid" | "id"> | undefined>;
  /** Whether the worker turns out to be serving, as it can during a reload or an upgrade. */
  isServing(): Promise<boolean>;
}

/**
 * How far to go to keep a worker from using a server. Each scope includes the ones before it.
 *
 * - `connections`: close its connections to the server.
 * - `clients`: if that fails, stop the worker, provided that it has no other clients. Fail while a
 *   client can still send a request to the server. That client stays connected, because its request
 *   may just as well go to another server.
 * - `worker`: fence a former primary. Close the clients that may reach it, or else stop the worker.
 */
export type CloseScope = "connections" | "clients" | "worker";

/** A server as one worker has it. */
interface CloseTarget {
  readonly worker: OldWorker;
  readonly server: WorkerServer;
}

/** A proxy may retry a request on the same server, so one attempt to close is not enough. */
const maxCloseAttempts = 3;

/** Connections close and workers exit asynchronously, so we poll until they are gone. */
const pollInterval: Millis = 20;
const closeTimeout: Millis = 100;
const exitTimeout: Millis = seconds(2);

/**
 * Keeps workers from using a server. Returns the number of connections closed, and a description of
 * the first worker that may still use the server.
 */
export async function closeWorkerConnections(
  targets: readonly CloseTarget[],
  scope: CloseScope,
): Promise<{ readonly closed: number; readonly failure: string | undefined }> {
  const seen = new Set<string>();
  /** Returns the `candidates` that may still use the server, with their activity if it is known. */
  const inspect = async (candidates: readonly CloseTarget[]) => {
    const since = performance.now();
    const unfinished = [];
    for (const { worker, server } of candidates) {
      const activity = await worker.readActivity(since).catch(ignoreOperatorError);
      const connections = activity?.listConnections(server) ?? [];
      for (const id of connections) seen.add(id);
      if (activity === undefined || connections.length > 0 || canReach(activity, server, scope))
        unfinished.push({ worker, server, activity, connections });
    }
    return unfinished;
  };
  let remaining = await inspect(targets);
  for (let attempt = 0, known = -1; attempt < maxCloseAttempts && seen.size > known; attempt += 1) {
    known = seen.size;
    for (const { worker, server, activity } of remaining) {
      if (activity === undefined || !(await isOld(worker))) continue;
      const includesClients = scope === "worker" && canReach(activity, server, scope);
      // A request also fails if the worker exits meanwhile, so only the final state counts.
      await worker.close(server, includesClients).catch(ignoreOperatorError);
    }
    await pollUntil(closeTimeout, async () => {
      remaining = await inspect(remaining);
      // A client that stays connected is not worth waiting for.
      return remaining.every(
        (it) => scope !== "worker" && it.activity && it.connections.length === 0,
      );
    });
  }
  const failures = await Promise.all(
    remaining.map(async ({ worker, server, activity, connections }) => {
      if (activity === undefined) return `cannot list the connections of ${worker.label}`;
      const mayStop =
        scope === "worker" ||
        (scope === "clients" && connections.length > 0 && activity.servesOnly(server));
      const isKnownToUse = !server.isGuessed || connections.length > 0;
      if (mayStop && isKnownToUse && (await stopWorker(worker))) return [];
      for (const id of connections) seen.delete(id);
      const address = formatHostPort(server.ip, server.port);
      return connections.length > 0
        ? `${worker.label} is still connected to ${address}`
        : `${worker.label} has clients that can still send requests to ${address}`;
    }),
  );
  return { closed: seen.size, failure: failures.flat()[0] };
}

/** Whether the worker can start a request to the server that `scope` does not tolerate. */
function canReach(activity: WorkerActivity, server: WorkerServer, scope: CloseScope): boolean {
  if (server.isInMaintenance) return false;
  if (scope === "worker") return activity.mayRoute(server.pool);
  return scope === "clients" && activity.mayAccept(server.pool);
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
  return pollUntil(isSignalled ? exitTimeout : 0, async () => !isStillRunning(entry));
}

async function pollUntil(timeout: Millis, isDone: () => Promise<boolean>): Promise<boolean> {
  const deadline = performance.now() + timeout;
  while (!(await isDone())) {
    if (performance.now() >= deadline) return false;
    await sleep(pollInterval);
  }
  return true;
}
