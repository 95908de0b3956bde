import { getHealthCheck } from "../config/config.js";
import { requestLivenessCheck } from "./extended-checks.js";
import { type PoolContext, requestHealthCheck } from "./pool-context.js";
import { compareEntriesByKey, type PoolEntry } from "./pool-entries.js";
import { isUp } from "./server-state.js";

/**
 * Lifeguard awareness score above which the local agent counts as degraded and suspends no more
 * servers, even if their health checks fail. Pools without health checks use 0 instead. One
 * unresponsive member can raise a healthy node's score to 3, because each missing nack counts
 * (memberlist state.go, probeNode).
 */
const maxAwareness = 3;

/**
 * Selects the `ready` servers to take out of rotation because their members are suspect, up to
 * {@link computeMaxSuspendedServers}. Servers that are already suspended take precedence, so that a
 * new suspicion never returns another suspect to rotation.
 */
export function selectSuspendedServers(
  ctx: PoolContext,
  ready: readonly PoolEntry[],
): ReadonlySet<PoolEntry> {
  const { candidates, isolated, overrides, pool } = ctx;
  // An isolated agent suspects every member, so its suspicions are ignored.
  if (isolated) return new Set();
  const suspected = ready.filter(
    ({ endpoint }) =>
      candidates.byKey.get(endpoint.key)?.suspected && !overrides.isForced(endpoint),
  );
  // The result is needed as soon as the member fails, or a busy server would briefly be removed.
  for (const { endpoint } of suspected) requestLivenessCheck(ctx, endpoint);
  if (pool.onSuspect === "none") return new Set();
  const suspects = suspected.filter((entry) => checkSuspect(ctx, entry));
  suspects.sort(
    (a, b) => Number(isSuspended(b)) - Number(isSuspended(a)) || compareEntriesByKey(a, b),
  );
  return new Set(suspects.slice(0, computeMaxSuspendedServers(ready.length, pool.maxSuspects)));
}

/**
 * Returns how many of `ready` servers may be suspended on suspicion: `fraction` of them, rounded
 * down. Unless `fraction` is 0, the limit is at least one in a pool of two or more. One server
 * always remains.
 */
export function computeMaxSuspendedServers(ready: number, fraction: number): number {
  if (ready < 2 || fraction <= 0) return 0;
  return Math.min(ready - 1, Math.max(1, Math.floor(fraction * ready + 1e-9)));
}

/** Returns true if a suspect's server should be suspended, and records whether its service is down. */
function checkSuspect(ctx: PoolContext, entry: PoolEntry): boolean {
  const { endpoint, state } = entry;
  const probe = getHealthCheck(ctx.pool, endpoint);
  const isAgentDegraded = ctx.awareness > (probe === undefined ? 0 : maxAwareness);
  // A degraded agent suspends no new servers. Those already suspended stay so, because their
  // members may be the cause of the raised awareness score.
  if (isAgentDegraded && !isSuspended(entry)) return false;
  if (probe === undefined) return true;
  if (isUp(state) && requestLivenessCheck(ctx, endpoint) === "no") state.checkFailed = true;
  const result = requestHealthCheck(ctx, endpoint);
  return result === "no" || (result === "unknown" && isSuspended(entry));
}

function isSuspended({ state }: PoolEntry): boolean {
  return state.name === "suspended";
}
