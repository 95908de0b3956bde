import { groupBy } from "../../base/collections.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import type { Instant, Millis } from "../../base/units.ts";
import {
  getDrainLimit,
  getHealthCheck,
  type HealthCheckConfig,
  type PoolConfig,
  type PoolSafeguardConfig,
} from "../config/config.ts";
import type {
  ActiveSafeguard,
  AdminState,
  AdminStateCause,
  DesiredServer,
} from "../model/desired-state.ts";
import { selectReportingTag } from "../model/emptied-service.ts";
import type { AdminOverrides } from "./admin-overrides.ts";
import type { PoolCandidates, ServiceEndpoint } from "./candidates.ts";
import {
  getHealthCheckKey,
  type HealthCheckResult,
  type HealthCheckResults,
  type HealthCheckTarget,
} from "./decision.ts";
import type { FlapDamping } from "./flap-damping.ts";

/** The inputs and outputs of one policy decision for one pool. */
export interface PoolContext {
  readonly pool: PoolConfig;
  readonly guard: PoolSafeguardConfig;
  /**
   * Whether the pool belongs to a service. Services routinely disappear, so such a pool does not
   * keep a last server that has left or that fails its health check.
   */
  readonly isService: boolean;
  /**
   * Time for which a pool must be back above its panic threshold, with stable membership, before
   * its held servers are removed.
   */
  readonly settleLimit: Millis;
  readonly now: Instant;
  readonly candidates: PoolCandidates;
  readonly isolated: boolean;
  /**
   * Time at which the agent's last isolation ended, or negative infinity if it was never isolated.
   */
  readonly reconnectedAt: Instant;
  readonly awareness: number;
  readonly healthChecks: HealthCheckResults;
  readonly damping: FlapDamping;
  readonly overrides: AdminOverrides;
  /**
   * Time until which servers restored after a restart are kept although the cluster has not
   * reported their members.
   */
  readonly restoreGraceUntil: Instant;

  /** The desired servers by key, in no particular order. */
  readonly servers: Map<string, DesiredServer>;
  readonly holds: ActiveSafeguard[];
  /** The requested health checks, by {@link getHealthCheckKey}. */
  readonly checkTargets: Map<string, HealthCheckTarget>;
  /** Times at which the decision may change without new input. Past times are ignored. */
  readonly deadlines: (Instant | undefined)[];
  /** Members that failed unexpectedly in this decision. */
  readonly flapped: Set<string>;
}

/** The stateful policy of one pool, either shared or exclusive. */
export interface PoolPolicy {
  /**
   * Writes the pool's desired servers to `ctx`. Returns false if no server is ready, or if servers
   * that were admitted to avoid an empty pool have not passed their initial health check.
   */
  decide(ctx: PoolContext): boolean;
  /** Adds servers that are in rotation but not in the saved state. Call it before {@link decide}. */
  restore(endpoints: readonly ServiceEndpoint[]): void;
  /** Returns the servers that keep their places if the pool is full. */
  listAdmitted(): readonly ServiceEndpoint[];
  /** Takes all held servers out of rotation and returns their member names, sorted. */
  releaseHeld(now: Instant): readonly string[];
  /** Returns the pool's state as JSON, with times relative to `now`. */
  serialize(now: Instant): unknown;
}

/**
 * The last desired server of each endpoint. An unchanged server keeps its identity from one decision to
 * the next, so that whatever is derived from it can be memoized.
 */
const latestServers = new WeakMap<ServiceEndpoint, DesiredServer>();

/** Adds a server to the pool's desired state. */
export function addDesiredServer(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
  admission: AdminState,
  cause: AdminStateCause,
  isResponding?: true,
): void {
  const { key, node, ip, port, weight, tags } = endpoint;
  let server = latestServers.get(endpoint);
  if (
    server?.admission !== admission ||
    server.cause !== cause ||
    server.isResponding !== isResponding
  ) {
    server = {
      node,
      ip,
      port,
      weight,
      tags,
      admission,
      cause,
      ...(isResponding && { isResponding }),
    };
    latestServers.set(endpoint, server);
  }
  ctx.servers.set(key, server);
}

/**
 * Records a {@link ActiveSafeguard}, which explains in the status and the log why a safeguard is
 * overriding cluster membership for `servers`.
 */
export function recordActiveSafeguard(
  ctx: PoolContext,
  kind: ActiveSafeguard["kind"],
  servers: readonly { readonly node: string }[],
  reason: string,
  until?: Instant,
): void {
  const nodes = [...new Set(servers.map(({ node }) => node))].sort(compareStrings);
  ctx.holds.push({ pool: ctx.pool.name, kind, nodes, reason, until });
}

/**
 * Divides `items` by the service that their servers belong to. A service has one role. If the selector
 * only lists the values of another tag, as in `app in (shop|blog)`, it also has one of those values.
 */
export function groupByService<T>(
  { hasServices, select }: PoolConfig,
  items: readonly T[],
  getServer: (item: T) => ServiceEndpoint,
): readonly (readonly T[])[] {
  if (!hasServices) return [items];
  // Beside another term, a list is more likely to divide one service, as in `app=shop,zone in (a|b)`.
  const hasOneTerm = select.terms.filter(({ negated }) => !negated).length === 1;
  const tag = hasOneTerm ? selectReportingTag(select) : "role";
  const getService = ({ tags }: ServiceEndpoint): string => `${tags.get("role")}\0${tags.get(tag)}`;
  return [...groupBy(items, (item) => getService(getServer(item))).values()];
}

/** Returns true if `deadline` is still ahead, and then schedules another decision for that time. */
export function isBefore({ deadlines, now }: PoolContext, deadline: Instant): boolean {
  if (now < deadline) deadlines.push(deadline);
  return now < deadline;
}

/** The last target of each endpoint. A decision looks it up several times, and its key is memoized. */
const latestTargets = new WeakMap<ServiceEndpoint, HealthCheckTarget>();

/**
 * Returns the health check target for an endpoint, or undefined if it is not checked.
 */
export function getHealthCheckTarget(
  { pool }: PoolContext,
  endpoint: ServiceEndpoint,
): HealthCheckTarget | undefined {
  const probe = getHealthCheck(pool, endpoint);
  if (probe === undefined) return undefined;
  let target = latestTargets.get(endpoint);
  if (target?.probe !== probe || target.pool !== pool.name) {
    target = { pool: pool.name, node: endpoint.node, ip: endpoint.ip, port: endpoint.port, probe };
    latestTargets.set(endpoint, target);
  }
  return target;
}

/**
 * Requests a health check and returns its latest result. The check repeats until a decision no
 * longer requests it. `target` replaces the pool's own check of the endpoint.
 */
export function requestHealthCheck(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
  target = getHealthCheckTarget(ctx, endpoint),
): HealthCheckResult {
  if (target === undefined) return "unknown";
  ctx.checkTargets.set(getHealthCheckKey(target), target);
  return ctx.healthChecks.result(target);
}

/** Returns how long a pool waits for a health check result before deciding without it. */
export function getResultTimeout({ healthChecks }: PoolContext, probe: HealthCheckConfig): Millis {
  return probe.timeout * probe.tries + 1_000 + (healthChecks.getMaxNetworkDelay?.(probe) ?? 0);
}

/**
 * Returns how long a dead server stays listed as out, which is long enough to close its sessions.
 */
export function getServerRemovalDelay(pool: PoolConfig): Millis {
  return Math.max(getDrainLimit(pool), 10_000);
}
