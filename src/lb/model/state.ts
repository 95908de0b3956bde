import { formatIp } from "../../base/cluster/address.js";
import type { Member } from "../../base/cluster/member.js";
import { compareStrings } from "../../base/text/compare-strings.js";
import type { Instant, Millis } from "../../base/units.js";

/** A cluster member as seen by the load balancer, either in the agent or over RPC. */
export interface LbMember extends Pick<Member, "name" | "status" | "tags"> {
  /** IP address as a string, without brackets. */
  readonly ip: string;
  /**
   * Gossip port, or undefined if unknown. No two live members have the same {@link ip} and gossip
   * port.
   */
  readonly gossipPort?: number;
  /** Whether the member is suspect and has not refuted yet. Always false over RPC. */
  readonly suspected: boolean;
  /**
   * Whether the member has just stopped responding to the local agent. Two lost packets can cause
   * this, so it counts as a suspicion only in pools whose health check can confirm it.
   */
  readonly locallySuspected?: boolean;
}

/** A snapshot of cluster membership. */
export interface MembershipView {
  /** Name of the local member, or an empty string if unknown. */
  readonly self: string;
  /** All known members, in no particular order. */
  readonly members: readonly LbMember[];
  /**
   * Health of the local agent. RPC does not expose the awareness score, so it is 0 in a view that
   * is built over RPC.
   */
  readonly health: {
    /** Whether the agent can reach no peers, which makes its view of other members unreliable. */
    readonly isolated: boolean;
    /**
     * Lifeguard's local health score, from 0 (healthy) to 8. A value above 0 means that the local
     * agent is degraded.
     */
    readonly awareness: number;
  };
  /**
   * Whether the agent has joined the cluster, or has no seeds to join. While this is false, the
   * view is incomplete.
   */
  readonly joined: boolean;
}

/**
 * Administrative state of a server.
 *
 * A `ready` server receives requests. A server in `drain` receives no new requests and is removed
 * once its in-flight requests finish. A server that is `out` is removed immediately and its
 * sessions are closed, so that they can be retried elsewhere.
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

/** A server that a generated line of the config file puts in rotation. */
export interface FileServer extends Pick<LiveServer, "pool" | "node" | "ip" | "port" | "weight"> {
  /** True if the line was written by hand, so that its weight is inherited. */
  readonly isAdopted?: boolean;
}

/** What the generated parts of a config file route to. Weights are on the proxy's scale. */
export interface FileRouting {
  readonly servers: readonly FileServer[];
  readonly routes: readonly { readonly pool: string; readonly host: string }[];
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

/** A server as it exists in the running proxy. */
export interface LiveServer {
  readonly pool: string;
  /** The server's name in the proxy, such as `s01`. */
  readonly name: string;
  /** The member that owns the server, or undefined if it is unknown or the slot is free. */
  readonly node: string | undefined;
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  /** {@link weight} on the scale of the desired weights, if the driver rescales them. */
  readonly nominalWeight?: number;
  readonly state: "ready" | "drain" | "maint";
  /**
   * Whether the server passes the proxy's own health checks. Always true if the proxy does not
   * check it.
   */
  readonly up: boolean;
  /** True if the proxy's latest check passed. A new server can be {@link up} before its first check. */
  readonly passesCheck?: boolean;
  /** Number of in-flight requests or sessions on this server, including those of old workers. */
  readonly inUse: number;
  /** True if some connections cannot be counted, which makes {@link inUse} a lower bound. */
  readonly hasUncountedConnections?: boolean;
  /** True if only old workers still use the server, so that a reload does nothing to remove it. */
  readonly isOnlyInOldWorkers?: boolean;
  /**
   * True if an old worker can still take a new request that it cannot route to this server's pool,
   * because it lacks the service, one of its hosts or all of its current servers.
   */
  readonly isMissingInOldWorkers?: boolean;
  /** True if the operator wrote the server's line inside the managed block. */
  readonly isStatic?: boolean;
  /** Number of idle keep-alive connections, or undefined if the proxy does not report it. */
  readonly idle?: number;
  /** Time since the server's last state change, or undefined if the proxy does not report it. */
  readonly unchangedFor?: Millis;
}

/** The live state reported by the proxy. */
export interface ProxyObservation {
  /** One-line error if the proxy is unreachable, in which case all other fields are empty. */
  readonly error: string | undefined;
  /** Identifies the serving process and changes with every restart and reload. Empty if unknown. */
  readonly process: string;
  /**
   * True if the file is known to have changed after the process started, so the process runs an
   * older configuration.
   */
  readonly isOutdated?: boolean;
  /**
   * True if the proxy's servers are unknown. A proxy that cannot be queried is assumed to have the
   * servers of the file that it loaded, so this is set only while that file is unknown. Any
   * {@link servers} are then an estimate, which can hasten a reload but supports no verdict.
   */
  readonly cannotListServers?: boolean;
  /**
   * Set while the observed process may be about to be replaced by one with unknown servers, as during
   * another program's reload. It names what to wait for. The process still serves and can be updated,
   * but nothing is confirmed.
   */
  readonly awaiting?: string | undefined;
  /**
   * Sorted by pool and name. A server that only old workers can still send requests to is listed
   * in the `drain` state.
   */
  readonly servers: readonly LiveServer[];
  /** The pools that are updated by reloads because the runtime API cannot update them. */
  readonly reloadFallbacks?: readonly { readonly pool: string; readonly reason: string }[];
  /**
   * A hash of the servers' positions in the pools that hash their clients, if there are any. Proxies
   * with the same servers and different layouts send a client to different servers.
   */
  readonly hashLayout?: string;
  /** Number of workers from earlier configurations that are still finishing their connections. */
  readonly oldWorkers: number;
}

/** A single change to a running proxy. */
export interface RuntimeStep {
  /** One-line description, such as `web/s03: drain (web3, suspected)`. */
  readonly description: string;
  /**
   * Whether the step diverts traffic from a dead or suspect server. Urgent steps run before the
   * file is written.
   */
  readonly urgent: boolean;
  /** The runtime API commands that implement the step, if the proxy has such an API. */
  readonly commands: readonly string[];
}

/** The actions that bring the live state to the desired state. */
export interface ProxyPlan {
  /** The steps in execution order, with urgent steps first. */
  readonly steps: readonly RuntimeStep[];
  /** One-line reason why a reload is required, or undefined if none is. */
  readonly reload: string | undefined;
  /**
   * What a reload should wait for, because the proxy would lose state now that it keeps a little
   * later. The driver bounds the wait. A reload that takes a server out of rotation does not wait.
   */
  readonly reloadWaitsFor?: string;
  /** One line for each kind of state that every reload loses, with the fix. */
  readonly warnings?: readonly string[];
  /**
   * One-line descriptions of the operations that are still in progress, such as `web/s04: 3
   * requests in flight`.
   */
  readonly waits: readonly string[];
  /** Delay after which to check on {@link waits} again. */
  readonly recheckAfter: Millis | undefined;
}

/** Returns the observation for an unreachable proxy. */
export function createFailedObservation(error: string): ProxyObservation {
  return { error, process: "", servers: [], oldWorkers: 0 };
}

/** Comparator for the servers in an observation. */
export function compareByPoolAndName(a: LiveServer, b: LiveServer): number {
  return compareStrings(a.pool, b.pool) || compareStrings(a.name, b.name);
}

/**
 * Returns the key that identifies a server within a pool, built from its node name, IP and port. It
 * is unambiguous, because none of them can contain a space.
 */
export function getServerKey({ node, ip, port }: Pick<LiveServer, "node" | "ip" | "port">): string {
  return `${node} ${ip} ${port}`;
}

export function getAddressKey({ ip, port }: Pick<LiveServer, "ip" | "port">): string {
  return `${ip} ${port}`;
}

/** Returns a key for the address of a pool's server. Names can differ between workers. */
export function getPoolAddressKey(server: Pick<LiveServer, "pool" | "ip" | "port">): string {
  return `${server.pool} ${getAddressKey(server)}`;
}

export function receivesTraffic({ admission, weight }: DesiredServer): boolean {
  return admission === "ready" && weight > 0;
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

/** Returns true if `a` has a more restrictive admin state than `b`. */
export function hasStricterAdminState(a: DesiredServer, b: DesiredServer): boolean {
  return adminStates.indexOf(a.admission) > adminStates.indexOf(b.admission);
}

/** Returns the server with the less restrictive admin state, or `a` if they have the same. */
export function pickLeastRestricted(a: DesiredServer, b: DesiredServer): DesiredServer {
  return hasStricterAdminState(a, b) ? b : a;
}

/**
 * Indexes a pool's servers by {@link getServerKey}. Returns an empty map if the pool does not
 * exist.
 */
export function indexPoolServers(desired: DesiredState, pool: string): Map<string, DesiredServer> {
  const servers = desired.pools.find(({ name }) => name === pool)?.servers ?? [];
  return new Map(servers.map((server) => [getServerKey(server), server]));
}

/**
 * Converts a member for the load balancer. `suspected` is always false, because RPC does not expose
 * suspicion.
 */
export function toLbMember({ address, name, status, tags }: Member): LbMember {
  const { ip, port: gossipPort } = address;
  return { name, ip: formatIp(ip), gossipPort, tags, status, suspected: false };
}
