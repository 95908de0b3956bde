import { type Degradation, needsDegradedServers } from "../../base/cluster/degraded.js";
import { groupBy } from "../../base/collections.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { PoolConfig } from "../config/config.js";
import type { PoolCandidate, ServiceEndpoint } from "./candidates.js";
import type { InitialCheck } from "./initial-check.js";
import { isBefore, type PoolContext, requestHealthCheck } from "./pool-context.js";

/** The entry of an alive member. */
interface UpEntry {
  readonly endpoint: ServiceEndpoint;
  readonly initialCheck: InitialCheck;
}

/**
 * How long a server that has recovered still counts as slow. With the default checks, an overloaded
 * server needs about 6 s to become degraded again.
 */
const recoveryPeriod: Millis = seconds(10);

/**
 * Decides over time which degraded servers a pool uses.
 *
 * An overloaded server recovers as soon as it is out of rotation. If it counted as ready at once, the
 * servers of an overloaded pool would take turns to leave it, and never be degraded together.
 */
export class DegradedServerTracker {
  /** The keys of the servers that were slow in the last decision. */
  #slow: ReadonlySet<string> = new Set();
  /** By key, when the recovery period ends. Expired entries are removed by the next decision. */
  readonly #recovering = new Map<string, Instant>();

  /** Returns the servers to use. Must be called in every decision, also if none is `degraded`. */
  select(
    ctx: PoolContext,
    degraded: readonly PoolCandidate[],
    listEntries: () => readonly UpEntry[],
  ): ReadonlySet<PoolCandidate> {
    const slow = new Set(degraded.flatMap((it) => (it.degradation === "slow" ? it.key : [])));
    for (const key of this.#slow)
      if (!slow.has(key)) this.#recovering.set(key, ctx.now + recoveryPeriod);
    this.#slow = slow;
    for (const [key, end] of this.#recovering)
      if (!isBefore(ctx, end)) this.#recovering.delete(key);
    if (degraded.length === 0) return new Set();
    const usable = listUsableCandidates(ctx, listEntries());
    return selectDegradedServers(ctx.pool, usable, new Set(this.#recovering.keys()));
  }
}

/**
 * Returns the degraded servers that a pool should use. `usable` has the candidates that could take
 * requests, each of which is either ready or degraded. `recovering` has the keys of those that still
 * count as slow.
 */
export function selectDegradedServers(
  { serviceTag }: PoolConfig,
  usable: readonly PoolCandidate[],
  recovering: ReadonlySet<string> = new Set(),
): ReadonlySet<PoolCandidate> {
  const getCondition = ({ degradation, key }: PoolCandidate): Degradation | "ready" =>
    degradation ?? (recovering.has(key) ? "slow" : "ready");
  const services = groupBy(usable, ({ tags }) => serviceTag && tags.get(serviceTag));
  const inNeed = [...services.values()].filter((servers) =>
    needsDegradedServers(servers.map(getCondition)),
  );
  return new Set(inNeed.flat().filter(({ degradation }) => degradation !== undefined));
}

/**
 * Returns the candidates that could take requests. A member that says it is ready must not displace
 * a slow server unless the pool can really use it.
 */
function listUsableCandidates(
  ctx: PoolContext,
  entries: readonly UpEntry[],
): readonly PoolCandidate[] {
  const unverified = listUnverifiedKeys(ctx, entries);
  return [...ctx.candidates.byKey.values()].filter((candidate) => {
    if (ctx.overrides.getRemoval(candidate) !== undefined) return false;
    if (candidate.degradation !== undefined || ctx.overrides.isForced(candidate)) return true;
    if (candidate.requestedState !== "ready" || unverified.has(candidate.key)) return false;
    const isDamped = ctx.damping.suppressedUntil(ctx.now, candidate.node) !== undefined;
    const isUnresponsive = candidate.suspected && requestHealthCheck(ctx, candidate) === "no";
    return !isDamped && !isUnresponsive;
  });
}

/** Returns the keys of the servers that their initial health check keeps out of rotation. */
function listUnverifiedKeys(ctx: PoolContext, entries: readonly UpEntry[]): ReadonlySet<string> {
  const pending = entries.filter(({ endpoint, initialCheck }) =>
    initialCheck.isPending(ctx, endpoint),
  );
  // If no server has passed, the pool uses them all.
  const waiting = pending.length === entries.length ? [] : pending;
  return new Set(waiting.map(({ endpoint }) => endpoint.key));
}
