import { type Instant, type Millis, seconds } from "../../base/units.js";
import {
  getHealthCheckTarget,
  getHealthCheckTimeout,
  type PoolContext,
  requestHealthCheck,
} from "./pool-context.js";
import type { DownPoolEntry } from "./pool-entries.js";

// Decides whether the server of a member that gossip reports as failed is really dead.
//
// The pool trusts gossip unless the service has passed every health check with an unchanged
// fingerprint. After a failed check or a different fingerprint, later responses are not trusted:
// container addresses are reused within a second, so they may come from another service. The server
// is then restored only when its member rejoins.

/**
 * The result of health-checking the address of a failed member.
 *
 * `unreachable` means that nothing responds, so the server is dead. `other-service` means that another
 * container has the address: the fingerprint differs, or the service responds again after a failed
 * check but the agent does not. `service` means that the original service still responds, so only
 * gossip or the agent may have failed.
 */
type AddressVerdict = "unknown" | "unreachable" | "other-service" | "service";

/**
 * Failed health checks are ignored for this long after an isolation ends. A result from the
 * isolation stays cached until the next check completes, and links may recover one at a time.
 */
const reconnectGrace: Millis = seconds(3);

/**
 * Updates the down state of a failed server from its health checks. Returns true if the failure is
 * disputed: the service is still healthy and `disputeLimit` has not expired. `held` lists all held
 * servers of the pool.
 */
export function crossCheckFailureWithHealthChecks(
  ctx: PoolContext,
  entry: DownPoolEntry,
  held: readonly DownPoolEntry[],
): boolean {
  const deadline = entry.downState.at + ctx.guard.disputeLimit;
  const isExpired = ctx.now >= deadline;
  if (isExpired && entry.downState.phase !== "held") return false;
  updateDownState(ctx, entry, held);
  if (isExpired || !hasPassedAllHealthChecks(ctx, entry)) return false;
  ctx.deadlines.push(deadline);
  return true;
}

/** Returns true if the service has passed every health check since its member failed. */
export function hasPassedAllHealthChecks(ctx: PoolContext, entry: DownPoolEntry): boolean {
  const { orphaned, checkFailed } = entry.downState;
  if (!isHealthChecked(ctx, entry) || ctx.isolated || checkFailed || orphaned) return false;
  return checkAddress(ctx, entry) === "service";
}

/**
 * Returns true if the reported failure may be a false positive caused by a local partition. The
 * pool keeps such servers in rotation while it is below its panic threshold, so that a gossip
 * outage does not empty the backend. `healthy` is the number of servers that are known to be up.
 */
export function isPossibleFalseFailure(
  { guard, isolated, now }: PoolContext,
  { downState }: DownPoolEntry,
  healthy: number,
): boolean {
  // A server that was confirmed down and removed comes back only when its member rejoins.
  if (downState.final || (downState.checkFailed && downState.phase === "released")) return false;
  if (isolated || healthy < Math.max(1, guard.minServers)) return true;
  // Stop holding a server once its member has been unknown to the cluster for the whole
  // `guard.window`.
  if (downState.reason === "vanished" && now >= downState.at + guard.window) return false;
  return !downState.checkFailed;
}

/**
 * Returns the time until which a failed server that is out of rotation keeps its sessions, because
 * its service may still be up. Returns undefined if they should be closed now.
 */
export function getDrainDeadline(
  ctx: PoolContext,
  { downState, wasInPool }: DownPoolEntry,
): Instant | undefined {
  if (!wasInPool || downState.final || downState.checkFailed) return undefined;
  const { guard, now, pool } = ctx;
  const limit = downState.at + guard.disputeLimit;
  const end = pool.probe
    ? Math.min(downState.releasedAt + getHealthCheckTimeout(pool.probe), limit)
    : now;
  return now < end || downState.orphaned ? end : undefined;
}

function updateDownState(
  ctx: PoolContext,
  entry: DownPoolEntry,
  held: readonly DownPoolEntry[],
): void {
  const { downState } = entry;
  if (!isHealthChecked(ctx, entry)) return;
  if (ctx.isolated) {
    // An isolated agent cannot reach any service either, so failed checks prove nothing.
    downState.checkFailed = false;
    return;
  }
  const verdict = checkAddress(ctx, entry);
  const graceEnd = ctx.reconnectedAt + reconnectGrace;
  if (verdict === "unreachable" && ctx.now < graceEnd) {
    ctx.deadlines.push(graceEnd);
    return;
  }
  if (verdict === "unreachable") downState.checkFailed = true;
  if (verdict === "other-service") downState.orphaned = true;
  if (!downState.checkFailed || verdict === "unreachable" || verdict === "unknown") return;
  // If several servers are held, the cause was probably a partition and their agents may still
  // return, so the removal is not made permanent.
  const isOnlyHeld = held.every((heldEntry) => heldEntry === entry);
  if (downState.phase !== "held" || verdict === "other-service" || isOnlyHeld)
    downState.final = true;
}

function checkAddress(
  ctx: PoolContext,
  { endpoint, downState, fingerprint }: DownPoolEntry,
): AddressVerdict {
  const target = getHealthCheckTarget(ctx, endpoint);
  const result = requestHealthCheck(ctx, target);
  if (target === undefined || result === "unknown") return "unknown";
  if (result === "no") return "unreachable";
  const currentFingerprint = ctx.healthChecks.fingerprint?.(target);
  if (fingerprint !== undefined && currentFingerprint && fingerprint !== currentFingerprint)
    return "other-service";
  const port = ctx.candidates.byKey.get(endpoint.key)?.agentPort;
  if (!downState.checkFailed || port === undefined) return "service";
  const agent = { ip: endpoint.ip, port, probe: { ...target.probe, path: undefined } };
  return requestHealthCheck(ctx, { ...agent, failOnlyIfRefused: true }) === "no"
    ? "other-service"
    : "service";
}

function isHealthChecked({ pool }: PoolContext, { downState, wasInPool }: DownPoolEntry): boolean {
  return pool.probe !== undefined && downState.reason === "failed" && wasInPool && !downState.final;
}
