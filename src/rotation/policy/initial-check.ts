import { getDegradation, lateResponseLimit } from "../../base/cluster/degraded.ts";
import { stateTagName } from "../../base/cluster/member.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { isReadyOrDegraded, type ServiceEndpoint } from "./candidates.ts";
import type { HealthCheckTarget } from "./decision.ts";
import { extendCheck } from "./extended-checks.ts";
import {
  getHealthCheckTarget,
  getResultTimeout,
  isBefore,
  type PoolContext,
  requestHealthCheck,
} from "./pool-context.ts";

/** How long a busy but healthy service takes at most. This is the default of `-check-timeout`. */
const busyResponseLimit: Millis = seconds(1);

/**
 * The health check that a server must pass before it receives traffic. Either the pool's own check
 * or an extended one admits the server.
 */
export class InitialCheck {
  /** Whether the server has passed the check or needs none. */
  hasPassed: boolean;
  /** Whether it was the extended check that the server passed. */
  wasExtended = false;
  /** The service's fingerprint when it passed, if it had one. */
  fingerprint: string | undefined;
  /** Whether the server has appeared in a desired state, so that the proxy may already have it. */
  isListed: boolean;
  /** Time at which we started waiting for a result. */
  #startedAt: Instant | undefined;
  /** How long we wait. It changes with the check, when the server becomes degraded or ready. */
  #timeout: Millis | undefined;

  constructor(hasPassed: boolean, isListed: boolean) {
    this.hasPassed = hasPassed;
    this.isListed = isListed;
  }

  /** Starts over for a server that returns after a failure, with a new timeout. */
  restart(needsCheck: boolean): void {
    this.hasPassed = !needsCheck;
    this.#startedAt = undefined;
  }

  /**
   * Reads the latest result, and returns true if the server must still wait for a successful check.
   * If no result arrives in time, the server is admitted.
   */
  isPending(ctx: PoolContext, endpoint: ServiceEndpoint): boolean {
    const target = this.hasPassed ? undefined : getFirstCheckTarget(ctx, endpoint);
    if (target === undefined) return false;
    const fallback = getFallbackTarget(ctx, endpoint);
    // One successful check is enough, and no further checks are requested.
    const passed = [target, fallback].find((it) => it && ctx.healthChecks.result(it) === "yes");
    if (passed !== undefined) {
      this.hasPassed = true;
      this.wasExtended = passed.extended !== undefined;
      this.fingerprint = ctx.healthChecks.fingerprint?.(passed) || undefined;
      return false;
    }
    const result = requestHealthCheck(ctx, endpoint, target);
    if (fallback !== undefined) requestHealthCheck(ctx, endpoint, fallback);
    const timeout = getResultTimeout(ctx, target.probe);
    if (result === "no" || this.#startedAt === undefined || timeout !== this.#timeout)
      this.#startedAt = ctx.now;
    this.#timeout = timeout;
    const deadline = this.#startedAt + timeout;
    if (result === "unknown") ctx.deadlines.push(deadline);
    return ctx.now < deadline;
  }

  /**
   * Returns true if a new server's first check is still within its timeout. The server is not listed
   * yet, because the result is imminent and listing it as pending would cause an extra proxy update.
   */
  isInFlight(ctx: PoolContext, endpoint: ServiceEndpoint): boolean {
    const { probe } = ctx.pool;
    if (this.isListed || probe === undefined || this.#startedAt === undefined) return false;
    return isAwaitingFirstResult(ctx, endpoint) && isBefore(ctx, this.#startedAt + probe.timeout);
  }
}

/**
 * Returns the check to start with. A degraded server would not pass the pool's own, so a slow one gets
 * the extended check, and a failing one only has to accept a connection.
 */
function getFirstCheckTarget(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
): HealthCheckTarget | undefined {
  const target = getHealthCheckTarget(ctx, endpoint);
  const degradation = getDegradation(endpoint.tags);
  if (target === undefined || degradation === undefined) return target;
  // A pool that detects the protocol does so when the server has recovered.
  if (degradation === "failing" || ctx.pool.detectsProtocol)
    return { ...target, probe: { ...target.probe, path: undefined } };
  return extend(target, lateResponseLimit, lateResponseLimit) ?? target;
}

/** Requests the first check of every candidate that may enter rotation. */
export function requestFirstChecks(ctx: PoolContext): void {
  for (const candidate of ctx.candidates.byKey.values()) {
    if (isReadyOrDegraded(candidate))
      requestHealthCheck(ctx, candidate, getFirstCheckTarget(ctx, candidate));
  }
}

export function isAwaitingFirstResult(ctx: PoolContext, endpoint: ServiceEndpoint): boolean {
  return requestHealthCheck(ctx, endpoint, getFirstCheckTarget(ctx, endpoint)) === "unknown";
}

/** Returns true if a server has failed the pool's own check, and its extended check is still open. */
export function isAwaitingLateResult(ctx: PoolContext, endpoint: ServiceEndpoint): boolean {
  const fallback = getFallbackTarget(ctx, endpoint);
  return fallback !== undefined && ctx.healthChecks.result(fallback) === "unknown";
}

/**
 * Returns the extended check of a server that has failed the pool's own. Both then repeat, so that a
 * request that is never answered does not delay a server that has recovered.
 */
function getFallbackTarget(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
): HealthCheckTarget | undefined {
  // Such a pool's first check passes if the server merely accepts the connection.
  if (ctx.pool.detectsProtocol) return undefined;
  const target = getFirstCheckTarget(ctx, endpoint);
  if (target === undefined || target.extended !== undefined) return undefined;
  if (ctx.healthChecks.result(target) !== "no") return undefined;
  // Without a state tag, this check is all that keeps out a server that is still warming up.
  const isReportedReady = endpoint.tags.get(stateTagName) === "ready";
  return extend(target, isReportedReady ? lateResponseLimit : busyResponseLimit, busyResponseLimit);
}

function extend(
  target: HealthCheckTarget,
  timeout: Millis,
  expectedWithin: Millis,
): HealthCheckTarget | undefined {
  return extendCheck(target, { timeout, tries: 1 }, { expectedWithin });
}
