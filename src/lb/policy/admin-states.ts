import type { Instant } from "../../base/units.js";
import { getHealthCheck } from "../config/config.js";
import type { ServiceEndpoint } from "./candidates.js";
import { isAwaitingFirstResult, isAwaitingLateResult } from "./initial-check.js";
import type { PanicThreshold } from "./panic-threshold.js";
import {
  addDesiredServer,
  getServerRemovalDelay,
  type PoolContext,
  recordActiveSafeguard,
  requestHealthCheck,
} from "./pool-context.js";
import { compareEntriesByKey, type PoolEntry, type PoolEntryTable } from "./pool-entries.js";
import { getDrainDeadline } from "./server-failure.js";
import { isHeld, isOut, isUp } from "./server-state.js";

/**
 * Lifeguard awareness score above which the local agent counts as degraded and suspends no more
 * servers, even if their health checks fail. Pools without health checks use 0 instead. One
 * unresponsive member can raise a healthy node's score to 3, because each missing nack counts
 * (memberlist state.go, probeNode).
 */
const maxAwareness = 3;

/**
 * Adds a shared pool's servers to the desired state with their admin states. Call this after
 * failures have been evaluated. Returns true if the pool is verified: a ready server is held,
 * disputed or past its initial health check, and no ready server is waiting for that check's result.
 */
export function assignAdminStates(ctx: PoolContext, entries: PoolEntryTable): boolean {
  const alive = entries.all().filter(({ state }) => isUp(state));
  const kept = entries.all().filter(({ state }) => !isUp(state) && !isOut(state));
  for (const entry of kept) addKeptServer(ctx, entry);
  for (const entry of entries.all()) addFailedServer(ctx, entry);
  addDrainingServers(ctx);
  const serving = kept.filter(({ endpoint }) => !ctx.overrides.getRemoval(endpoint));
  return addAliveServers(ctx, alive.sort(compareEntriesByKey), entries, serving.length);
}

/** Adds a held or disputed server. An operator override takes precedence over either reason. */
function addKeptServer(ctx: PoolContext, { endpoint, state }: PoolEntry): void {
  const override = ctx.overrides.getRemoval(endpoint);
  // A flap-damped member stays out of rotation when it fails again, even if the failure is disputed.
  const isDamped = ctx.damping.suppressedUntil(ctx.now, endpoint.node) !== undefined;
  if (override !== undefined) addDesiredServer(ctx, endpoint, override, "overridden");
  else if (isHeld(state)) addDesiredServer(ctx, endpoint, "ready", "held");
  else if (isDamped) addDesiredServer(ctx, endpoint, "drain", "damped");
  else addDesiredServer(ctx, withReducedWeight(endpoint), "ready", "disputed");
}

/**
 * Keeps a failed server in the desired state after it is taken out of rotation, until its sessions
 * have been closed. Its admin state is `drain` or `out`.
 */
function addFailedServer(ctx: PoolContext, { endpoint, state }: PoolEntry): void {
  if (!isOut(state) || state.failure.reason !== "failed") return;
  const end = state.releasedAt + getServerRemovalDelay(ctx.pool);
  if (ctx.now >= end) return;
  const drainUntil = getDrainDeadline(ctx, state);
  ctx.deadlines.push(end, drainUntil);
  addDesiredServer(ctx, endpoint, drainUntil === undefined ? "out" : "drain", "failed");
}

/**
 * Adds the members that requested `drain` or maintenance, or that an operator override took out of
 * rotation. {@link addAliveServers} replaces the degraded servers that the pool uses.
 */
function addDrainingServers(ctx: PoolContext): void {
  for (const candidate of ctx.candidates.byKey.values()) {
    const requested = ctx.overrides.resolve(candidate);
    if (requested === "ready" || requested === "failed" || ctx.servers.has(candidate.key)) continue;
    const override = ctx.overrides.getRemoval(candidate);
    if (override === undefined) addDesiredServer(ctx, candidate, "drain", requested);
    else addDesiredServer(ctx, candidate, override, "overridden");
  }
}

/**
 * Marks alive members as ready unless they are flap-damped, are suspended, or await their initial
 * health check in a pool that has other servers. `otherServers` is the number of held and disputed
 * servers. Returns true if the pool is verified.
 */
function addAliveServers(
  ctx: PoolContext,
  alive: readonly PoolEntry[],
  { wasVerified, panicThreshold }: PoolEntryTable,
  otherServers: number,
): boolean {
  const unforced = alive.filter(({ endpoint }) => !ctx.overrides.isForced(endpoint));
  const pending = new Set(
    unforced.filter(({ endpoint, initialCheck }) => initialCheck.isPending(ctx, endpoint)),
  );
  const verified = alive.filter((entry) => !pending.has(entry));
  const damped = selectDampedServers(ctx, verified, panicThreshold);
  // If no other server is available, admit those that have not passed a health check yet rather
  // than leave the pool empty.
  const isLastResort = verified.length - damped.size + otherServers === 0;
  // A server that was admitted that way stays until its own check has a result. Otherwise the first
  // server to pass would briefly receive all of the traffic.
  const isPoolSlow = verified.every(({ initialCheck }) => initialCheck.wasExtended);
  const provisional = new Set(
    [...pending].filter((entry) => !wasVerified && isServingWithoutResult(ctx, entry, isPoolSlow)),
  );
  const mustWait = (entry: PoolEntry): boolean =>
    pending.has(entry) && !isLastResort && !provisional.has(entry);
  const ready = alive.filter((entry) => !mustWait(entry) && !damped.has(entry));
  const suspended = selectSuspendedServers(ctx, ready);
  for (const entry of alive) {
    if (suspended.has(entry)) entry.apply("suspend", ctx.now);
    else entry.apply(mustWait(entry) ? "wait" : "admit", ctx.now);
    if (damped.has(entry)) addDesiredServer(ctx, entry.endpoint, "drain", "damped");
    else addUpServer(ctx, entry);
    entry.initialCheck.isListed ||= ctx.servers.has(entry.endpoint.key);
  }
  const isReady = ({ endpoint }: PoolEntry) => ctx.servers.get(endpoint.key)?.admission === "ready";
  return provisional.size === 0 && (otherServers > 0 || verified.some(isReady));
}

function addUpServer(
  ctx: PoolContext,
  { endpoint, initialCheck, predecessor, state }: PoolEntry,
): void {
  const { onSuspect } = ctx.pool;
  if (ctx.overrides.isForced(endpoint)) addDesiredServer(ctx, endpoint, "ready", "overridden");
  else if (state.name === "pending") {
    if (!initialCheck.isInFlight(ctx, endpoint))
      addDesiredServer(ctx, endpoint, "drain", "pending");
    else if (predecessor !== undefined) addDesiredServer(ctx, predecessor, "ready", "alive");
  } else if (state.name === "alive") addDesiredServer(ctx, endpoint, "ready", "alive");
  else if (onSuspect === "weight")
    addDesiredServer(ctx, withReducedWeight(endpoint), "ready", "suspected");
  else addDesiredServer(ctx, endpoint, onSuspect === "out" ? "out" : "drain", "suspected");
}

/**
 * Returns true if a server is in rotation and its health check has neither passed nor failed. A late
 * response is worth waiting for only if `isPoolSlow`, because the server may also have hung.
 */
function isServingWithoutResult(
  ctx: PoolContext,
  { endpoint, state }: PoolEntry,
  isPoolSlow: boolean,
): boolean {
  if (state.name !== "alive") return false;
  return (
    isAwaitingFirstResult(ctx, endpoint) || (isPoolSlow && isAwaitingLateResult(ctx, endpoint))
  );
}

function isSuspended({ state }: PoolEntry): boolean {
  return state.name === "suspended";
}

/**
 * Selects the flapping servers to suppress, worst first, without going below the panic threshold.
 */
function selectDampedServers(
  ctx: PoolContext,
  verified: readonly PoolEntry[],
  threshold: PanicThreshold,
): ReadonlySet<PoolEntry> {
  const { damping, deadlines, now, overrides } = ctx;
  const getEnd = ({ node }: PoolEntry): Instant => damping.suppressedUntil(now, node) ?? now;
  const flapping = verified.filter(
    (entry) => getEnd(entry) > now && !overrides.isForced(entry.endpoint),
  );
  if (flapping.length > 0) deadlines.push(threshold.nextChange(now));
  flapping.sort((a, b) => getEnd(b) - getEnd(a) || compareEntriesByKey(a, b));
  const damped = flapping.slice(0, Math.max(0, verified.length - threshold.valueAt(now)));
  if (damped.length === 0) return new Set();
  const until = Math.min(...damped.map(getEnd));
  deadlines.push(until);
  const reason =
    'flapping; out of rotation until the penalty decays or you run "gossipd lb forgive"';
  recordActiveSafeguard(ctx, "damped", damped, reason, until);
  return new Set(damped);
}

/**
 * Selects the `ready` servers to take out of rotation because their members are suspect, up to
 * {@link computeMaxSuspendedServers}. Servers that are already suspended take precedence, so that a
 * new suspicion never returns another suspect to rotation.
 */
function selectSuspendedServers(
  ctx: PoolContext,
  ready: readonly PoolEntry[],
): ReadonlySet<PoolEntry> {
  const { awareness, candidates, isolated, overrides } = ctx;
  const { maxSuspects, onSuspect } = ctx.pool;
  // An isolated agent suspects every member, so its suspicions are ignored.
  if (onSuspect === "none" || isolated) return new Set();
  const suspects = ready.filter((entry) => {
    const { endpoint } = entry;
    if (overrides.isForced(endpoint) || !candidates.byKey.get(endpoint.key)?.suspected)
      return false;
    const probe = getHealthCheck(ctx.pool, endpoint);
    const isAgentDegraded = awareness > (probe === undefined ? 0 : maxAwareness);
    // A degraded agent suspends no new servers. Those already suspended stay so, because their
    // members may be the cause of the raised awareness score.
    if (isAgentDegraded && !isSuspended(entry)) return false;
    if (probe === undefined) return true;
    const result = requestHealthCheck(ctx, endpoint);
    if (result === "no" && isUp(entry.state)) entry.state.checkFailed = true;
    return result === "no" || (result === "unknown" && isSuspended(entry));
  });
  suspects.sort(
    (a, b) => Number(isSuspended(b)) - Number(isSuspended(a)) || compareEntriesByKey(a, b),
  );
  return new Set(suspects.slice(0, computeMaxSuspendedServers(ready.length, maxSuspects)));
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

/** Returns the endpoint with a tenth of its weight. A non-zero weight stays at least 1. */
function withReducedWeight(endpoint: ServiceEndpoint): ServiceEndpoint {
  const { weight } = endpoint;
  return { ...endpoint, weight: Math.min(weight, Math.max(1, Math.round(weight / 10))) };
}
