// After a reload, the previous worker finishes its connections with the servers and states that it
// had. It refuses every command that changes a server ("Proxy is disabled."), and its sessions are
// invisible to the current worker.
//
// An old worker can also start new requests. Clients that are queued, that have not sent their first
// request, or that `option idle-close-on-response` keeps connected can each send one more. These
// are called waiting clients here.
import { setTimeout as sleep } from "node:timers/promises";
import { ignoreOperatorError, OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { isStillRunning, type ProcessEntry } from "../../system/processes.js";

/** A server in an old worker's configuration. */
export interface OldWorkerServer {
  readonly backend: string;
  readonly name: string;
  readonly ip: string;
  readonly port: number;
  readonly isInMaintenance: boolean;
  /** True if the worker may not have the server at all. */
  readonly isGuessed?: boolean;
}

/** A snapshot of an old worker's connections. */
export interface OldWorkerActivity {
  countSessions(server: OldWorkerServer): number;
  /** Returns true if the worker has a waiting client whose request may go to `backend`. */
  hasWaitingClients(backend: string): boolean;
  /** Number of sessions on all servers. */
  readonly sessionCount: number;
}

/** Access to one old worker. Every method throws OperatorError if it cannot be inspected. */
export interface OldWorker {
  /** The PID that the worker reports, which may belong to another PID namespace. */
  readonly pid: number;
  /** Returns the servers that the worker may still use, or undefined if it cannot list them. */
  listServers(): Promise<readonly OldWorkerServer[] | undefined>;
  readActivity(): Promise<OldWorkerActivity>;
  closeSessions(server: OldWorkerServer): Promise<void>;
  closeWaitingClients(backend: string): Promise<void>;
  /** Returns the worker's process, or undefined if it is not visible. */
  findProcess(): Promise<ProcessEntry | undefined>;
  /**
   * Returns true if this is actually the new worker, which happens if the outgoing worker was
   * observed as the current one during a reload.
   */
  isNewest(): Promise<boolean>;
}

/**
 * What to close besides a server's sessions. "clients" also closes the waiting clients. "worker"
 * does the same, and as a last resort stops the worker even if it has sessions on other servers.
 */
export type CloseScope = "sessions" | "clients" | "worker";

/** HAProxy closes sessions asynchronously, so we poll until they are gone. */
const closePollInterval: Millis = 10;
const closeTimeout: Millis = 100;

/** Closes an old worker's connections to a server. Throws OperatorError if any remain. */
export async function closeOldWorkerConnections(
  worker: OldWorker,
  server: OldWorkerServer,
  scope: CloseScope,
): Promise<void> {
  const mustCloseClients = scope !== "sessions" && !server.isInMaintenance;
  // A request also fails if the worker exits meanwhile, so only the final state counts.
  const readActivity = () => worker.readActivity().catch(ignoreOperatorError);
  const isClosed = (activity: OldWorkerActivity | undefined): boolean =>
    activity?.countSessions(server) === 0 &&
    !(mustCloseClients && activity.hasWaitingClients(server.backend));
  if (isClosed(await readActivity())) return;
  if (await worker.isNewest())
    throw new OperatorError(
      `cannot close connections while HAProxy is switching to worker ${worker.pid}`,
    );
  // Close the waiting clients first, so that none of them starts a session in the meantime.
  if (mustCloseClients) await worker.closeWaitingClients(server.backend).catch(ignoreOperatorError);
  await worker.closeSessions(server).catch(ignoreOperatorError);
  let activity = await readActivity();
  const deadline = performance.now() + closeTimeout;
  while (!isClosed(activity) && performance.now() < deadline) {
    await sleep(closePollInterval);
    activity = await readActivity();
  }
  if (isClosed(activity)) return;
  const hasOtherSessions =
    activity === undefined || activity.sessionCount > activity.countSessions(server);
  const mayStop = scope === "worker" || (scope === "clients" && !hasOtherSessions);
  const isKnownToUseServer = !server.isGuessed || (activity?.countSessions(server) ?? 0) > 0;
  if (mayStop && isKnownToUseServer && (await stopWorker(worker))) return;
  throw new OperatorError(
    `cannot close the connections from old HAProxy worker ${worker.pid} to ${server.backend}/${server.name}; set "master_socket" and run gossipd as root on the same host, or limit the lifetime of old workers with "hard-stop-after"`,
  );
}

async function stopWorker(worker: OldWorker): Promise<boolean> {
  const entry = await worker.findProcess();
  if (entry === undefined || (await worker.isNewest()) || !isStillRunning(entry)) return false;
  try {
    return process.kill(entry.pid, "SIGTERM");
  } catch {
    return false;
  }
}
