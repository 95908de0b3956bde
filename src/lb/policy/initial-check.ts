import type { Instant } from "../../base/units.js";
import type { ServiceEndpoint } from "./candidates.js";
import {
  getHealthCheckTarget,
  getHealthCheckTimeout,
  isBefore,
  type PoolContext,
  requestHealthCheck,
} from "./pool-context.js";

/** The health check that a server must pass before it receives traffic. */
export class InitialCheck {
  /** Whether the server has passed the check or needs none. */
  hasPassed: boolean;
  /** The service's fingerprint when it passed, if it had one. */
  fingerprint: string | undefined;
  /** Whether the server has appeared in a desired state, so that the proxy may already have it. */
  isListed: boolean;
  /** Time at which we started waiting for a result. */
  #startedAt: Instant | undefined;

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
    const target = this.hasPassed ? undefined : getHealthCheckTarget(ctx, endpoint);
    if (target === undefined) return false;
    // One successful check is enough, and no further checks are requested.
    if (ctx.healthChecks.result(target) === "yes") {
      this.hasPassed = true;
      this.fingerprint = ctx.healthChecks.fingerprint?.(target) || undefined;
      return false;
    }
    const result = requestHealthCheck(ctx, endpoint);
    if (result === "no" || this.#startedAt === undefined) this.#startedAt = ctx.now;
    const deadline = this.#startedAt + getHealthCheckTimeout(target.probe);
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
    const hasResult = requestHealthCheck(ctx, endpoint) !== "unknown";
    return !hasResult && isBefore(ctx, this.#startedAt + probe.timeout);
  }
}
