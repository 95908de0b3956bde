import { type Degradation, getDegradation } from "../../base/cluster/degraded.ts";
import { getMemoizedServerKey } from "../../base/cluster/pool-handlers.ts";
import { indexBy, weakMemoize } from "../../base/collections.ts";
import type { Instant } from "../../base/units.ts";
import { getPoolAddressKey, type LiveServer } from "./live-state.ts";

/**
 * Administrative state of a server.
 *
 * A `ready` server receives requests. A server in `drain` receives no new requests and is removed
 * once its in-flight requests finish. A server that is `out` is removed immediately and its
 * sessions are closed, so that they can be retried elsewhere. If it has failed, the driver may
 * first let the proxy redispatch the requests that are still connecting.
 */
export type AdminState = (typeof adminStates)[number];
export const adminStates = ["ready", "drain", "out"] as const;

/** The reason for a server's admin state, shown in `lb status` and in the log. */
export type AdminStateCause = (typeof adminStateCauses)[number];
export const adminStateCauses = [
  "alive",
  "suspected",
  "failed",
  "left",
  "draining",
  "maintenance",
  "starting",
  "damped",
  "pending",
  "disputed",
  "held",
  "rival",
  "overridden",
] as const;

/**
 * A server in the desired state of a pool. It is identified by node, IP and port, so a changed
 * address is a new server.
 */
export interface DesiredServer {
  readonly node: string;
  /** Validated IP address, without brackets. */
  readonly ip: string;
  /** TCP port, from 1 to 65535. */
  readonly port: number;
  /**
   * Weight from 0 to 256. For a server that is not ready, this is the weight that it will have once
   * it is ready.
   */
  readonly weight: number;
  readonly admission: AdminState;
  readonly cause: AdminStateCause;
  /**
   * Set if a `held` server passes its health checks, so that only its agent is down or unreachable.
   * This is not a cause of its own, because earlier releases reject a status with an unknown cause.
   */
  readonly isResponding?: true;
  /** Validated tags that templates may render. */
  readonly tags: ReadonlyMap<string, string>;
  /** The options of the {@link StaticServer} that this member replaced, if any. */
  readonly inheritedOptions?: string;
  /** The {@link StaticServer.line} that this member replaced, if any. */
  readonly inheritedLine?: string;
  /**
   * True if the address in {@link inheritedLine} does not resolve only to this server, because the
   * member has moved or the line's host name has several addresses.
   */
  readonly needsOwnAddress?: boolean;
}

/** A server line that the operator wrote inside a managed block. */
export interface StaticServer {
  /** The line as written, without its indentation. */
  readonly line: string;
  /** IP address or host name, without brackets. Undefined for a Unix socket or an address range. */
  readonly host: string | undefined;
  readonly port: number | undefined;
  /** The options that follow the address, in the proxy's syntax. */
  readonly options: string;
  /** Number of servers that the line declares, if it is a template for several. */
  readonly count?: number;
  /**
   * True if the line forwards clients to several ports, depending on the port that they connected
   * to. A member has only one port, so it cannot replace such a line.
   */
  readonly hasSeveralPorts?: boolean;
  /**
   * Set if the line is not simply the operator's. An earlier release has `generated` it for a current
   * member, which therefore has nothing to inherit. An `adopted` line already belongs to a member, and
   * is listed so that its options can be restored if the saved state is lost.
   */
  readonly origin?: "generated" | "adopted";
}

export interface DesiredPool {
  readonly name: string;
  /** Sorted by node, IP and port. Any live server that is not listed is drained. */
  readonly servers: readonly DesiredServer[];
  /**
   * True if servers were admitted before their first health check to avoid an empty pool, and none
   * has passed it or some are still waiting for its result.
   */
  readonly isUnverified?: boolean;
  /** Why the tags of the alive members leave the pool empty, if they do. */
  readonly emptyReason?: string;
  /** The static servers that stay in the managed block unchanged, beside the members' lines. */
  readonly staticServers?: readonly StaticServer[];
  /**
   * The options of all hand-written lines that the block has or had. New members inherit the
   * options that these lines have in common, regardless of which adopted members are currently in
   * the pool.
   */
  readonly handWrittenOptions?: readonly string[];
}

/** A service that members announce with their tags, and the hosts that are routed to it. */
export interface DesiredService {
  /** The value of the name tag, which is one lower-case DNS label. */
  readonly name: string;
  /** Name of the service's entry in {@link DesiredState.pools}, and of its backend or upstream. */
  readonly pool: string;
  /** Validated lower-case host names, sorted. No host belongs to two services. May be empty. */
  readonly hosts: readonly string[];
}

/**
 * The {@link MemberRejection.pool} of a rejected service name or host. A balancer with services
 * cannot have a pool of this name.
 */
export const serviceClaimsPool = "services";

/** A member that was rejected from a pool that selects it, or whose service claim was rejected. */
export interface MemberRejection {
  readonly pool: string;
  readonly node: string;
  /** One-line description of the problem and how to fix it. */
  readonly reason: string;
}

export const safeguardKinds = [
  "warm-up",
  "takeover",
  "mass loss",
  "last server",
  "isolated",
  "damped",
  "no single primary",
] as const;

/** A safeguard that temporarily keeps a pool from following cluster membership. */
export interface ActiveSafeguard {
  readonly pool: string;
  readonly kind: (typeof safeguardKinds)[number];
  /** Names of the affected members, sorted. */
  readonly nodes: readonly string[];
  /** One-line explanation of the hold and what ends it. */
  readonly reason: string;
  /**
   * Time at which the hold expires, or undefined if only a membership change or an operator can end
   * it.
   */
  readonly until: Instant | undefined;
}

/**
 * The servers that a balancer should configure in its proxy. The policy computes them from the
 * cluster view, health check results, operator overrides and its own history.
 */
export interface DesiredState {
  /** The configured pools in configuration order, followed by the pools of {@link services}. */
  readonly pools: readonly DesiredPool[];
  /**
   * The services sorted by name, or undefined if the balancer has no `services` key. A service
   * without members stays in the list, with an empty pool, until `guard.window` has passed.
   */
  readonly services?: readonly DesiredService[];
  /**
   * Hash of {@link pools} and {@link services} as 12 hex digits. Equal states have the same version
   * on every node.
   */
  readonly version: string;
  readonly refused: readonly MemberRejection[];
  readonly holds: readonly ActiveSafeguard[];
  /**
   * The members that should be out of rotation, but still receive traffic through a static server.
   */
  readonly undrainedNodes?: readonly string[];
  /**
   * True during warm-up, when there is no stable cluster view and nothing may be written or
   * applied.
   */
  readonly frozen: boolean;
}

export function receivesTraffic({ admission, weight }: DesiredServer): boolean {
  return admission === "ready" && weight > 0;
}

/** The causes that mean that a member does not respond, so that its tags are out of date. */
const unreachableCauses: readonly AdminStateCause[] = [
  "suspected",
  "failed",
  "left",
  "disputed",
  "held",
];

type TaggedServer = Pick<DesiredServer, "cause"> & Partial<Pick<DesiredServer, "tags">>;

/**
 * Returns how a server's member is degraded, if it is. This is not a cause of its own, because earlier
 * releases reject a status or a saved state with an unknown cause.
 */
export function getServerDegradation({ cause, tags }: TaggedServer): Degradation | undefined {
  const degradation = tags && getDegradation(tags);
  return degradation && !unreachableCauses.includes(cause) ? degradation : undefined;
}

export function isDegradedServer(server: TaggedServer): boolean {
  return getServerDegradation(server) !== undefined;
}

/** Returns the names of the pools in which at least one server receives traffic. */
export function listServingPools(pools: readonly DesiredPool[]): ReadonlySet<string> {
  const serving = pools.filter(({ servers }) => servers.some(receivesTraffic));
  return new Set(serving.map(({ name }) => name));
}

/** Returns the names of the pools that should serve traffic, but have no ready server in `live`. */
export function listOfflinePools(
  pools: readonly DesiredPool[],
  live: readonly LiveServer[],
): ReadonlySet<string> {
  const online = new Set(live.filter(({ state }) => state === "ready").map(({ pool }) => pool));
  return listServingPools(pools.filter(({ name }) => !online.has(name)));
}

/**
 * Like {@link listOfflinePools}, but disregards the servers that only a safeguard holds in rotation.
 * They may all be down, as after a power cut.
 */
export function listPossiblyOfflinePools(
  pools: readonly DesiredPool[],
  live: readonly LiveServer[],
): ReadonlySet<string> {
  const heldKeys = new Set(
    pools.flatMap(({ name: pool, servers }) =>
      servers.filter(isHeldServer).map(({ ip, port }) => getPoolAddressKey({ pool, ip, port })),
    ),
  );
  return listOfflinePools(
    pools.map((pool) => ({ ...pool, servers: pool.servers.filter((each) => !isHeldServer(each)) })),
    live.filter((server) => !heldKeys.has(getPoolAddressKey(server))),
  );
}

function isHeldServer({ cause }: DesiredServer): boolean {
  return cause === "held";
}

/** Returns true if `a` has a more restrictive admin state than `b`. */
export function hasStricterAdminState(a: DesiredServer, b: DesiredServer): boolean {
  return adminStates.indexOf(a.admission) > adminStates.indexOf(b.admission);
}

/** Returns the server with the less restrictive admin state, or `a` if they have the same. */
export function pickLeastRestricted(a: DesiredServer, b: DesiredServer): DesiredServer {
  return hasStricterAdminState(a, b) ? b : a;
}

/**
 * Indexes a pool's servers by {@link getMemoizedServerKey}. Returns an empty map if the pool does not
 * exist.
 */
export function indexPoolServers(
  desired: DesiredState,
  pool: string,
): ReadonlyMap<string, DesiredServer> {
  return indexServers(listPoolServers(desired, pool));
}

/** Returns an empty array if the pool does not exist. */
export function listPoolServers({ pools }: DesiredState, pool: string): readonly DesiredServer[] {
  return indexPools(pools).get(pool)?.servers ?? [];
}

const indexPools = weakMemoize((pools: readonly DesiredPool[]) =>
  indexBy(pools, ({ name }) => name),
);

const indexServers = weakMemoize((servers: readonly DesiredServer[]) =>
  indexBy(servers, getMemoizedServerKey),
);
