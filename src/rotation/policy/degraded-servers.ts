import {
  type Degradation,
  getDegradation,
  selectNeededDegradations,
} from "../../base/cluster/degraded.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import type { PoolConfig } from "../config/config.ts";
import { isReadyOrDegraded, type PoolCandidate } from "./candidates.ts";
import { requestLivenessCheck } from "./extended-checks.ts";
import { groupByService, isBefore, type PoolContext, requestHealthCheck } from "./pool-context.ts";
import { isServerDown, type PoolEntry, type PoolEntryTable } from "./pool-entries.ts";
import { hasOutlivedMember } from "./server-failure.ts";
import { isUp } from "./server-state.ts";

type Condition = Degradation | "ready";

/**
 * How long a server that has recovered still counts as slow or failing. With the default checks, an
 * overloaded server needs about 6 s to become degraded again.
 */
const recoveryPeriod: Millis = seconds(10);

/**
 * Decides over time which degraded servers a pool uses. Servers notice a shared problem at different
 * times, so the first ones can leave rotation briefly until the others follow.
 */
export class DegradedServerTracker {
  readonly #slow = new RecoveryTracker("slow");
  readonly #failing = new RecoveryTracker("failing");

  /** Returns the servers to use. Must be called in every decision, also if none is `degraded`. */
  select(
    ctx: PoolContext,
    degraded: readonly PoolCandidate[],
    entries: PoolEntryTable,
  ): ReadonlySet<PoolCandidate> {
    this.#slow.update(ctx, degraded);
    this.#failing.update(ctx, degraded);
    if (degraded.length === 0) return new Set();
    const working = listWorkingCandidates(ctx, entries.all());
    const usable = working.filter((candidate) => isFullyUsable(ctx, candidate));
    // A slow server is better than one that is damped, suspended or disputed. A failing one is not.
    const late = selectDegradedServers(ctx.pool, usable, this.#slow.getCondition).filter(
      ({ degradation }) => degradation !== "failing",
    );
    const lastResort = selectDegradedServers(ctx.pool, working, this.#failing.getCondition);
    return new Set([...late, ...lastResort]);
  }
}

/**
 * Lets the servers that have recovered from one degradation still count as having it.
 *
 * An overloaded server recovers as soon as it is out of rotation. If it counted as ready at once, the
 * servers of an overloaded pool would take turns to leave it, and never be degraded together. After a
 * stall, the first server to recover would get all of the traffic.
 */
class RecoveryTracker {
  readonly #degradation: Degradation;
  /** The keys of the servers that had the degradation in the last decision. */
  #affected: ReadonlySet<string> = new Set();
  /** By key, when the recovery period ends. Expired entries are removed by the next decision. */
  readonly #recovering = new Map<string, Instant>();

  constructor(degradation: Degradation) {
    this.#degradation = degradation;
  }

  update(ctx: PoolContext, degraded: readonly PoolCandidate[]): void {
    const affected = new Set(
      degraded.flatMap(({ degradation, key }) => (degradation === this.#degradation ? key : [])),
    );
    for (const key of this.#affected)
      if (!affected.has(key)) this.#recovering.set(key, ctx.now + recoveryPeriod);
    this.#affected = affected;
    for (const [key, end] of this.#recovering) {
      const candidate = ctx.candidates.byKey.get(key);
      const hasStopped = candidate === undefined || !isReadyOrDegraded(candidate);
      // A failure ends with its process. An overload does not, and the next process starts cold.
      const hasEndedEarly = hasStopped && this.#degradation === "failing";
      if (hasEndedEarly || !isBefore(ctx, end)) this.#recovering.delete(key);
    }
  }

  readonly getCondition = (candidate: PoolCandidate): Condition => {
    const condition = getCurrentCondition(candidate);
    const hasImproved = condition === "ready" || condition === "slow";
    return hasImproved && this.#recovering.has(candidate.key) ? this.#degradation : condition;
  };
}

/** Returns the degraded servers that a pool should use, among `servers` that could take requests. */
export function selectDegradedServers(
  pool: PoolConfig,
  servers: readonly PoolCandidate[],
  getCondition: (server: PoolCandidate) => Condition = getCurrentCondition,
): readonly PoolCandidate[] {
  return groupByService(pool, servers, (server) => server).flatMap((service) => {
    const needed = selectNeededDegradations(service.map(getCondition));
    return service.filter(({ degradation }) => degradation && needed.includes(degradation));
  });
}

function getCurrentCondition({ degradation }: PoolCandidate): Condition {
  return degradation ?? "ready";
}

/**
 * Returns the candidates that could take requests. A member that says it is ready must not displace
 * a degraded server if the balancer cannot reach it.
 */
function listWorkingCandidates(
  ctx: PoolContext,
  entries: readonly PoolEntry[],
): readonly PoolCandidate[] {
  const unverified = listUnverifiedKeys(ctx, entries);
  const survivors = new Set(
    entries.filter((entry) => isWorkingSurvivor(ctx, entry)).map(({ endpoint }) => endpoint.key),
  );
  return [...ctx.candidates.byKey.values()].filter((candidate) => {
    if (ctx.overrides.getRemoval(candidate) !== undefined) return false;
    if (isExempt(ctx, candidate) || survivors.has(candidate.key)) return true;
    if (candidate.requestedState !== "ready" || unverified.has(candidate.key)) return false;
    return !candidate.suspected || requestLivenessCheck(ctx, candidate) !== "no";
  });
}

/** Returns true if a failed member's service still runs, and was not failing when it last reported. */
function isWorkingSurvivor(ctx: PoolContext, entry: PoolEntry): boolean {
  if (!isServerDown(entry) || getDegradation(entry.endpoint.tags) === "failing") return false;
  return hasOutlivedMember(ctx, entry);
}

/** Returns false if a safeguard may take a working server out of rotation or reduce its weight. */
function isFullyUsable(ctx: PoolContext, candidate: PoolCandidate): boolean {
  if (isExempt(ctx, candidate)) return true;
  if (candidate.requestedState === "failed") return false;
  if (ctx.damping.suppressedUntil(ctx.now, candidate.node) !== undefined) return false;
  return !candidate.suspected || requestHealthCheck(ctx, candidate) !== "no";
}

/** Returns true if a candidate counts whatever the balancer's own checks show. */
function isExempt({ overrides }: PoolContext, candidate: PoolCandidate): boolean {
  return candidate.degradation !== undefined || overrides.isForced(candidate);
}

/** Returns the keys of the servers that their initial health check keeps out of rotation. */
function listUnverifiedKeys(ctx: PoolContext, entries: readonly PoolEntry[]): ReadonlySet<string> {
  const up = entries.filter(({ state }) => isUp(state));
  const pending = up.filter(({ endpoint, initialCheck }) => initialCheck.isPending(ctx, endpoint));
  // If no server has passed, the pool uses them all.
  const waiting = pending.length === up.length ? [] : pending;
  return new Set(waiting.map(({ endpoint }) => endpoint.key));
}
