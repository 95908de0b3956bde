import type { BalancerConfig, PoolConfig } from "../config/config.js";
import { createServicePoolConfig } from "../config/service-pools.js";
import type { DrainResponse } from "../host.js";
import {
  type DesiredPool,
  type DesiredState,
  type LbMember,
  type LiveServer,
  type MembershipView,
  type ProxyObservation,
  receivesTraffic,
  serviceClaimsPool,
} from "../model.js";
import { matchesSelector } from "../selector.js";
import type { DrainDeadlines } from "./drain-deadlines.js";
import type { DrainTracker } from "./drain-tracker.js";
import { getAddress } from "./removals.js";

/** Maximum number of emptied pools in a response, which must fit in one packet. */
const maxEmptiedPools = 3;

/** The parts of a balancer's state that determine its response to `lb-drained`. */
export interface DrainResponseInputs {
  readonly config: BalancerConfig;
  readonly view: MembershipView | undefined;
  /**
   * The desired state of all members, including those that are still served through a static
   * server.
   */
  readonly desired: DesiredState;
  /** The same state combined with the static servers. */
  readonly effective: DesiredState;
  readonly observed: ProxyObservation | undefined;
  readonly tracker: Pick<DrainTracker, "drainStatus">;
  readonly deadlines: Pick<DrainDeadlines, "countClosed" | "hasDeadline">;
}

/** Builds a balancer's response to `lb-drained`. Fields that do not apply are omitted. */
export function buildDrainResponse(node: string, inputs: DrainResponseInputs): DrainResponse {
  const { config, deadlines, desired, effective, observed, tracker } = inputs;
  const { state: observedState, inUse } = tracker.drainStatus(node, desired);
  // A proxy may not report the addresses behind the host name of a static server.
  const isUndrained = observedState !== "unknown" && effective.undrainedNodes?.includes(node);
  const state = isUndrained ? "serving" : observedState;
  const removedFrom = desired.pools.filter(({ servers }) =>
    servers.some((server) => server.node === node && server.admission !== "ready"),
  );
  const isDraining = removedFrom.length > 0 && (state === "serving" || state === "draining");
  const closed = deadlines.countClosed(node);
  const emptied = effective.pools.filter(
    (pool) =>
      removedFrom.some(({ name }) => name === pool.name) &&
      isEmptied(pool, node, observed?.servers ?? []),
  );
  return {
    balancer: config.name,
    node,
    state,
    inUse,
    ...(isDraining && { hasDeadline: deadlines.hasDeadline(node) }),
    ...(closed > 0 && { closed }),
    ...(emptied.length > 0 && {
      emptied: emptied.slice(0, maxEmptiedPools).map(({ name }) => name),
    }),
    ...(isMissingFromPool(node, state === "serving", inputs) && { missing: true }),
  };
}

/** Returns true if no server other than `node`'s is taking the pool's requests or is about to. */
function isEmptied(pool: DesiredPool, node: string, live: readonly LiveServer[]): boolean {
  const others = live.filter((server) => server.pool === pool.name && server.node !== node);
  if (others.some(isUp) || (pool.staticServers ?? []).length > 0) return false;
  const failing = new Set(others.filter(({ state }) => state === "ready").map(getAddress));
  return pool.servers.filter(receivesTraffic).every((server) => failing.has(getAddress(server)));
}

/** Returns true if a pool that selects `node`, and would accept it, is not sending it traffic. */
function isMissingFromPool(
  node: string,
  isServing: boolean,
  { config, desired, observed, view }: DrainResponseInputs,
): boolean {
  const member = view?.members.find(({ name }) => name === node);
  if (member === undefined) return false;
  return listEligiblePools(member, config, desired).some(({ includeSelf, name, select }) => {
    if (!matchesSelector(select, member.tags) || (node === view?.self && !includeSelf))
      return false;
    if (desired.refused.some((refusal) => refusal.pool === name && refusal.node === node))
      return false;
    const pool = desired.pools.find((candidate) => candidate.name === name);
    const server = pool?.servers.find((candidate) => candidate.node === node);
    if (server === undefined) return true;
    if (server.weight === 0 || server.cause === "rival") return false;
    // A member does not have to run the service of every pool that selects it.
    if (server.cause === "pending") return !isServing;
    if (server.admission !== "ready") return true;
    if (observed === undefined || observed.cannotListServers === true) return !isServing;
    const { ip, port } = server;
    return !observed.servers.some(
      (live) => live.pool === name && live.ip === ip && live.port === port && isUp(live),
    );
  });
}

/**
 * Returns the configured pools and the pool of the service that `member` announces, unless that
 * service was rejected. The pool does not exist yet if the member has only just joined.
 */
function listEligiblePools(
  member: LbMember,
  { pools, services }: BalancerConfig,
  desired: DesiredState,
): readonly PoolConfig[] {
  const service = services && member.tags.get(services.nameTag);
  if (services === undefined || service === undefined) return pools;
  const isRejected =
    !desired.services?.some(({ name }) => name === service) &&
    desired.refused.some(({ node, pool }) => pool === serviceClaimsPool && node === member.name);
  return isRejected ? pools : [...pools, createServicePoolConfig(services, service)];
}

function isUp({ state, up, weight }: LiveServer): boolean {
  return state === "ready" && up && weight > 0;
}
