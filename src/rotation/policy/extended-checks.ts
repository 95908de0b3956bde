import { type Millis, seconds } from "../../base/units.ts";
import type { HealthCheckConfig } from "../config/config.ts";
import type { ServiceEndpoint } from "./candidates.ts";
import type { HealthCheckResult, HealthCheckTarget } from "./decision.ts";
import {
  getHealthCheckTarget,
  getResultTimeout,
  type PoolContext,
  requestHealthCheck,
} from "./pool-context.ts";

// A pool's own health check has a short timeout, so that it can confirm a suspicion quickly. A busy
// service would never pass it. Decisions that can wait use an extended check instead.

/** How long a busy service may take to show that it has outlived its member. */
const livenessTimeout: Millis = seconds(2);

/** Returns undefined for a TCP check, and if the operator has chosen the timeout. */
export function extendCheck(
  target: HealthCheckTarget,
  { timeout, tries }: { readonly timeout: Millis; readonly tries: number },
  extended: NonNullable<HealthCheckTarget["extended"]>,
): HealthCheckTarget | undefined {
  if (!isExtensible(target.probe)) return undefined;
  return { ...target, probe: { ...target.probe, timeout, tries }, extended };
}

/**
 * Returns the check that shows whether the service of a suspect or failed member is still running.
 *
 * It differs from the pool's own only in waiting longer for the response. The kernel of a busy host
 * still accepts a connection at once, so a lost host fails this check no later than the pool's own.
 */
export function getLivenessTarget(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
): HealthCheckTarget | undefined {
  const target = getHealthCheckTarget(ctx, endpoint);
  if (target === undefined) return undefined;
  const { timeout: connectTimeout, tries } = target.probe;
  const extended = { expectedWithin: livenessTimeout, connectTimeout };
  return extendCheck(target, { timeout: livenessTimeout, tries }, extended) ?? target;
}

/** Requests the check of {@link getLivenessTarget} and returns its latest result. */
export function requestLivenessCheck(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
): HealthCheckResult {
  return requestHealthCheck(ctx, endpoint, getLivenessTarget(ctx, endpoint));
}

/** Returns how long a pool waits for the result of a liveness check before deciding without it. */
export function getLivenessCheckTimeout(ctx: PoolContext): Millis {
  const { pool } = ctx;
  if (pool.probe === undefined) return 0;
  const extension = isExtensible(pool.probe) ? livenessTimeout : 0;
  return getResultTimeout(ctx, pool.probe) + extension;
}

function isExtensible({ hasDefaultTimeout, path }: HealthCheckConfig): boolean {
  return path !== undefined && hasDefaultTimeout === true;
}
