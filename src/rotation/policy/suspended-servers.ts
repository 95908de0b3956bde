import { getHealthCheck } from "../config/config.ts";
import { requestLivenessCheck } from "./extended-checks.ts";
import { groupByService, type PoolContext, requestHealthCheck } from "./pool-context.ts";
import { compareEntriesByKey, type PoolEntry } from "./pool-entries.ts";
import { isUp } from "./server-state.ts";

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
 * new suspicion never returns another suspect to rotation. `kept` are the servers that are in
 * rotation although their members are down.
 */
export function selectSuspendedServers(
  ctx: PoolContext,
  ready: readonly PoolEntry[],
  kept: readonly PoolEntry[],
): ReadonlySet<PoolEntry> {
  const { isolated, overrides, pool } = ctx;
  // An isolated agent suspects every member, so its suspicions are ignored.
  if (isolated) return new Set();
  const suspected = ready.filter(
    (entry) => isSuspect(ctx, entry) && !overrides.isForced(entry.endpoint),
  );
  // The result is needed as soon as the member fails, or a busy server would briefly be removed.
  for (const { endpoint } of suspected) requestLivenessCheck(ctx, endpoint);
  if (suspected.length === 0 || pool.onSuspect === "none") return new Set();
  const failing = suspected.filter((entry) => checkSuspect(ctx, entry));
  // If no server of a service responds, a suspension has nowhere to move the traffic. It would only
  // reload the proxy, and HAProxy then marks each server down at its first failed check and stops retrying.
  const silent = listSilentServers(ctx, ready, kept);
  const suspects = failing.filter((entry) => isSuspended(entry) || !silent.has(entry));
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

/**
 * Returns the servers of a silent pool, or else those of its silent services. A service with only one
 * server does not count, because beside a working service that server is more likely lost than paused.
 */
function listSilentServers(
  ctx: PoolContext,
  ready: readonly PoolEntry[],
  kept: readonly PoolEntry[],
): ReadonlySet<PoolEntry> {
  const [all, keptSet] = [[...ready, ...kept], new Set(kept)];
  if (isSilent(ctx, all, keptSet)) return new Set(all);
  const services = groupByService(ctx.pool, all, ({ endpoint }) => endpoint);
  return new Set(services.filter((it) => it.length > 1 && isSilent(ctx, it, keptSet)).flat());
}

/**
 * Returns true if every ready server of `group` is suspect and none has passed its liveness check, as
 * during a pause of their common machine. A pending check has not passed, because the checks of one
 * outage fail milliseconds apart. A group without health checks cannot show that a suspect works, so
 * it never counts as silent.
 */
function isSilent(
  ctx: PoolContext,
  group: readonly PoolEntry[],
  kept: ReadonlySet<PoolEntry>,
): boolean {
  const ready = group.filter((entry) => !kept.has(entry));
  if (!ready.every((entry) => isSuspect(ctx, entry))) return false;
  if (group.some(({ state }) => state.name === "disputed")) return false;
  const checked = ready.filter(({ endpoint }) => getHealthCheck(ctx.pool, endpoint) !== undefined);
  const results = checked.map(({ endpoint }) => requestLivenessCheck(ctx, endpoint));
  return results.length > 0 && !results.includes("yes");
}

function isSuspect({ candidates }: PoolContext, { endpoint }: PoolEntry): boolean {
  return candidates.byKey.get(endpoint.key)?.suspected === true;
}

function isSuspended({ state }: PoolEntry): boolean {
  return state.name === "suspended";
}
