import type { AdminState, AdminStateCause } from "../model/state.js";
import type { ServiceEndpoint } from "./candidates.js";
import type { PanicThreshold } from "./panic-threshold.js";
import {
  addDesiredServer,
  getHealthCheckTarget,
  getRemovalOverride,
  getServerRemovalDelay,
  type PoolContext,
  recordActiveSafeguard,
  requestHealthCheck,
  resolveRequestedState,
} from "./pool-context.js";
import type { PoolEntryTable } from "./pool-entries.js";
import {
  compareEntriesByKey,
  type DownPoolEntry,
  getPoolEntryEndpoint,
  type PoolEntry,
} from "./pool-entry.js";
import { getDrainDeadline } from "./server-failure.js";
import { isOut, isUp } from "./server-state.js";

/**
 * The servers of a non-exclusive pool, classified for one policy decision. Servers that are leaving
 * gracefully are excluded.
 */
export interface ClassifiedPoolServers {
  /** Servers whose members are alive, sorted by key. */
  readonly alive: readonly PoolEntry[];
  /** Servers whose members are failed according to gossip, but whose health checks pass. */
  readonly disputed: readonly DownPoolEntry[];
  /** Number of alive and disputed servers, excluding those that an override takes out of rotation. */
  readonly present: number;
  /** Servers whose members failed, vanished or are now rejected, excluding the disputed ones. */
  readonly down: readonly DownPoolEntry[];
}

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
export function assignAdminStates(
  ctx: PoolContext,
  entries: PoolEntryTable,
  { alive, disputed }: ClassifiedPoolServers,
): boolean {
  const held = entries.held();
  for (const { endpoint } of held) addDesiredServer(ctx, endpoint, "ready", "held");
  for (const { endpoint } of disputed) {
    // A flap-damped member stays out of rotation when it fails again, even if the failure is
    // disputed.
    const isDamped = ctx.damping.suppressedUntil(ctx.now, endpoint.node) !== undefined;
    if (isDamped) addDesiredServer(ctx, endpoint, "drain", "damped");
    else addDesiredServer(ctx, withReducedWeight(endpoint), "ready", "disputed");
  }
  // An operator override takes precedence over whatever keeps a server in rotation.
  const kept = [...held, ...disputed];
  for (const { endpoint } of kept) {
    const override = getRemovalOverride(ctx, endpoint);
    if (override !== undefined) addDesiredServer(ctx, endpoint, override, "overridden");
  }
  for (const entry of entries.all()) addFailedServer(ctx, entry);
  addDrainingServers(ctx);
  const serving = kept.filter(({ endpoint }) => getRemovalOverride(ctx, endpoint) === undefined);
  return addAliveServers(ctx, alive, entries, serving.length);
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
 * rotation.
 */
function addDrainingServers(ctx: PoolContext): void {
  for (const [key, candidate] of ctx.candidates.byKey) {
    const requested = resolveRequestedState(ctx, candidate);
    if (ctx.servers.has(key) || requested === "ready" || requested === "failed") continue;
    const override = ctx.overrides.get(candidate.node);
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
  const { onSuspect } = ctx.pool;
  const pending = new Set(
    alive.filter(
      (entry) => !isForced(ctx, entry) && entry.initialCheck.isPending(ctx, entry.endpoint),
    ),
  );
  const verified = alive.filter((entry) => !pending.has(entry));
  const damped = selectDampedServers(ctx, verified, panicThreshold);
  // If no other server is available, admit those that have not passed a health check yet rather
  // than leave the pool empty.
  const isLastResort = verified.length - damped.size + otherServers === 0;
  // A server that was admitted that way stays until its own check has a result. Otherwise the first
  // server to pass would briefly receive all of the traffic.
  const provisional = new Set(
    [...pending].filter((entry) => !wasVerified && isServingWithoutResult(ctx, entry)),
  );
  const mustWait = (entry: PoolEntry): boolean =>
    pending.has(entry) && !isLastResort && !provisional.has(entry);
  const ready = alive.filter((entry) => !mustWait(entry) && !damped.has(entry));
  const suspended = selectSuspendedServers(ctx, ready);
  let hasReadyServer = false;
  for (const entry of alive) {
    if (suspended.has(entry)) entry.apply("suspend", ctx.now);
    else entry.apply(mustWait(entry) ? "wait" : "admit", ctx.now);
    const add = (
      adminState: AdminState,
      cause: AdminStateCause,
      endpoint = entry.endpoint,
    ): void => {
      entry.initialCheck.isListed = true;
      addDesiredServer(ctx, endpoint, adminState, cause);
      if (adminState === "ready" && !pending.has(entry)) hasReadyServer = true;
    };
    if (isForced(ctx, entry)) add("ready", "overridden");
    else if (damped.has(entry)) add("drain", "damped");
    else if (entry.state.name === "pending") {
      if (!entry.initialCheck.isInFlight(ctx, entry.endpoint)) add("drain", "pending");
    } else if (entry.state.name === "alive") add("ready", "alive");
    else if (onSuspect === "weight") add("ready", "suspected", withReducedWeight(entry.endpoint));
    else add(onSuspect === "out" ? "out" : "drain", "suspected");
  }
  return provisional.size === 0 && (otherServers > 0 || hasReadyServer);
}

/** Returns true if a server is in rotation and its health check has neither passed nor failed. */
function isServingWithoutResult(ctx: PoolContext, { endpoint, state }: PoolEntry): boolean {
  if (state.name !== "alive") return false;
  return requestHealthCheck(ctx, getHealthCheckTarget(ctx, endpoint)) === "unknown";
}

/** Returns true if an operator override forces the server to be ready. */
function isForced({ overrides }: PoolContext, { endpoint }: PoolEntry): boolean {
  return overrides.get(endpoint.node) === "ready";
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
  const { damping, deadlines, now } = ctx;
  const flapping = verified.flatMap((entry) => {
    const until = isForced(ctx, entry)
      ? undefined
      : damping.suppressedUntil(now, entry.endpoint.node);
    return until === undefined ? [] : [{ entry, until }];
  });
  if (flapping.length > 0) deadlines.push(threshold.nextChange(now));
  flapping.sort((a, b) => b.until - a.until || compareEntriesByKey(a.entry, b.entry));
  const suppressed = flapping.slice(0, Math.max(0, verified.length - threshold.valueAt(now)));
  if (suppressed.length === 0) return new Set();
  const damped = suppressed.map(({ entry }) => entry);
  const until = Math.min(...suppressed.map((item) => item.until));
  deadlines.push(until);
  const reason =
    'flapping; out of rotation until the penalty decays or you run "gossipd lb forgive"';
  recordActiveSafeguard(ctx, "damped", damped.map(getPoolEntryEndpoint), reason, until);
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
  const { awareness, candidates, isolated } = ctx;
  const { maxSuspects, onSuspect, probe } = ctx.pool;
  // An isolated agent suspects every member, so its suspicions are ignored.
  if (onSuspect === "none" || isolated) return new Set();
  const isDegraded = awareness > (probe === undefined ? 0 : maxAwareness);
  const suspects = ready.filter((entry) => {
    if (isForced(ctx, entry) || candidates.byKey.get(entry.endpoint.key)?.suspected !== true)
      return false;
    // A degraded agent suspends no new servers. Those already suspended stay so, because their
    // members may be the cause of the raised awareness score.
    if (isDegraded && !isSuspended(entry)) return false;
    if (probe === undefined) return true;
    const result = requestHealthCheck(ctx, getHealthCheckTarget(ctx, entry.endpoint));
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
