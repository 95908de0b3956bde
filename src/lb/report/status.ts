import type {
  ActiveSafeguard,
  AdminState,
  AdminStateCause,
  LiveServer,
  MemberRejection,
  ProxyObservation,
} from "../model.js";
import type { DampedMember } from "../policy/decision.js";
import { type Judgement, type MemberVerdict, needsAttention } from "../verdict.js";
import type { VirtualIpState } from "../vip-claim.js";

/**
 * The load balancer's complete status, as shown by `lb status` and stored in `status.json`.
 *
 * Times are ISO 8601 in UTC. Unknown values are null, so every key is always present.
 */
export interface LbStatus {
  /** Time at which the status was captured. */
  readonly at: string;
  /**
   * The process that maintains the file, and the deadline for its next heartbeat write. Null
   * after a one-shot run.
   */
  readonly keeper: {
    readonly pid: number;
    readonly renewedBy: string;
    /** Present only in the last status that the process wrote, if it stopped cleanly. */
    readonly stopped?: true;
  } | null;
  /** Name of the local member, or an empty string if unknown. */
  readonly self: string;
  /** Whether the local member has joined the cluster. */
  readonly joined: boolean;
  /** Status of the virtual IP, or null if none is configured. */
  readonly virtualIp: VirtualIpStatus | null;
  /** The balancers, in configuration order. */
  readonly balancers: readonly BalancerStatus[];
}

/** The state of the virtual IP as seen from this node. */
export interface VirtualIpStatus {
  /** The address in CIDR notation. */
  readonly address: string;
  /** Name of the network interface, or null if no interface is in the address's subnet. */
  readonly interface: string | null;
  /**
   * This node's role. It has the address in `holds` and in `yields` (waiting to hand it over). It
   * does not have the address in `ready`, `held` (hold-down after a recent loss) and `unfit`.
   * `waiting` means that membership is not known yet.
   */
  readonly state: VirtualIpState;
  /** The member that holds the address, or null if no member claims it. */
  readonly holder: string | null;
  /** Other members that also claim to hold the address. */
  readonly rivals: readonly string[];
  /** The holder's election term, which increases with every takeover. */
  readonly term: number | null;
  /** Time at which {@link state} last changed. */
  readonly since: string;
  /** One-line explanation of the state. */
  readonly reason: string;
  /** One-line error if the address could not be added to or removed from the interface. */
  readonly trouble: string | null;
  /**
   * Whether this node has lost quorum, meaning that it sees fewer than half of the recently alive
   * members.
   */
  readonly cutOff: boolean;
  /** Number of times that this node has acquired or released the address. */
  readonly moves: number;
}

/**
 * The overall condition of a balancer.
 *
 * - `warming up`: membership is not stable yet, and nothing is written.
 * - `paused`: an operator has paused the balancer.
 * - `working`: a reconciliation is running.
 * - `waiting`: an action is pending (see {@link BalancerStatus.next}), or a matching member
 *   receives no traffic.
 * - `in step`: the proxy is confirmed to serve the current desired state.
 * - `failed`: the last reconciliation failed or the proxy is unreachable.
 */
export type BalancerCondition = (typeof balancerConditions)[number];
export const balancerConditions = [
  "warming up",
  "paused",
  "working",
  "waiting",
  "in step",
  "failed",
] as const;

export interface BalancerStatus {
  readonly name: string;
  readonly kind: string;
  readonly file: string;
  readonly dryRun: boolean;
  readonly condition: BalancerCondition;
  /** Time at which {@link condition} last changed. */
  readonly since: string;
  /** True unless the last reconciliation failed or the proxy is unreachable. */
  readonly ok: boolean;
  /**
   * One-line error that includes the validator's or the proxy's output, or null if `ok` is true.
   */
  readonly reason: string | null;
  /** Version of the desired state, or null during warm-up. */
  readonly version: string | null;
  /**
   * The version that the proxy was last confirmed to serve in full. It equals {@link version} only
   * while the latest observation of the proxy confirms it.
   */
  readonly applied: string | null;
  readonly appliedAt: string | null;
  /** The version that the file on disk was last written for. */
  readonly written: string | null;
  readonly last: ReconcileSummary | null;
  readonly next: NextBalancerAction | null;
  /**
   * Matching members that receive no traffic, with reasons (`web2: no response from 10.0.0.3:8080
   * (...)`), followed by the driver's pending operations (`web/s04: 3 requests in flight`).
   */
  readonly waits: readonly string[];
  readonly pools: readonly PoolStatus[];
  /**
   * The verdicts of the members that a pool selects and that are neither serving nor on standby,
   * unless they asked to be drained. This includes members that have no entry in {@link pools}.
   */
  readonly unserved: readonly MemberVerdict[];
  readonly holds: readonly WithWallClock<ActiveSafeguard>[];
  readonly refused: readonly MemberRejection[];
  /**
   * The pools that are updated by reloads because the runtime API cannot update them. Absent in the
   * status of an earlier release.
   */
  readonly reloadFallbacks?: ProxyObservation["reloadFallbacks"];
  readonly damped: readonly WithWallClock<DampedMember>[];
  /** ID of the serving process, or null if the proxy is unreachable. */
  readonly process: string | null;
  /** Number of old workers that are still finishing their connections. */
  readonly lingering: number;
  readonly counters: Readonly<BalancerCounters>;
}

/** Summary of the most recent reconciliation. */
export interface ReconcileSummary {
  readonly at: string;
  /** The trigger, such as `membership changed`, `periodic sync` or `start`. */
  readonly cause: string;
  readonly result: "confirmed" | "waiting" | "failed" | "nothing to do";
  /** How the proxy was updated. `none` means that it was not changed. */
  readonly way: "none" | "runtime" | "reload";
  readonly tookMillis: number;
  readonly error: string | null;
  /** Time of the most recent failure, which later successes do not clear. */
  readonly failedAt: string | null;
  readonly lastError: string | null;
}

export interface NextBalancerAction {
  /** One-line description of the action, such as `reload: a server was added`. */
  readonly what: string;
  /** One-line description of what the action waits for, such as `the minimum reload interval`. */
  readonly waitsFor: string;
  /** Expected time of the action, or null if unknown. */
  readonly at: string | null;
}

export interface PoolStatus {
  readonly name: string;
  /** The hosts that are routed to the pool. Present only for the pool of a service. */
  readonly hosts?: readonly string[];
  /** Sorted by node, IP and port. Live servers that are not in the desired state come last. */
  readonly servers: readonly ServerStatus[];
  /** Number of free slots. */
  readonly free: number;
}

/** The desired, on-disk and live state of one server, and the resulting verdict. */
export interface ServerStatus extends Pick<Judgement, "verdict" | "reason"> {
  readonly node: string;
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  readonly desired: { readonly admission: AdminState; readonly cause: AdminStateCause } | null;
  /** Whether the server's address was in the config file at the last read. */
  readonly inFile: boolean;
  readonly served: Pick<LiveServer, "name" | "state" | "weight" | "up" | "inUse"> | null;
  /** Time at which the server's desired state, live state or verdict last changed. */
  readonly since: string;
}

/** Returns the verdicts of the members that have no entry in the table of their pool. */
export function listMembersWithoutServer({
  pools,
  unserved,
}: BalancerStatus): readonly MemberVerdict[] {
  const listed = new Set(
    pools.flatMap(({ name, servers }) => servers.map(({ node }) => `${name} ${node}`)),
  );
  return unserved.filter(({ pool, node }) => !listed.has(`${pool} ${node}`));
}

/** Returns the servers and the members without a server whose verdict is a problem or a change. */
export function listVerdictsNeedingAttention(balancer: BalancerStatus): readonly MemberVerdict[] {
  const servers = balancer.pools.flatMap(({ name: pool, servers }) =>
    servers.map(({ node, verdict, reason }) => ({ pool, node, verdict, reason })),
  );
  return [...servers, ...listMembersWithoutServer(balancer)].filter(({ verdict }) =>
    needsAttention(verdict),
  );
}

/**
 * Returns the display label for a balancer's condition. The JSON value `in step`, which is kept for
 * compatibility, is shown as "in sync".
 */
export function formatBalancerCondition(condition: BalancerStatus["condition"]): string {
  return condition === "in step" ? "in sync" : condition;
}

/** Replaces `until` with a wall-clock time, or null if there is no expiry. */
type WithWallClock<Timed> = Omit<Timed, "until"> & { readonly until: string | null };

/** Metrics counters, cumulative since startup. */
export type BalancerCounters = ReturnType<typeof createBalancerCounters>;

export function createBalancerCounters() {
  return {
    passes: 0,
    /** Number of reconciliations that changed the file or the proxy. */
    changes: 0,
    runtimeSteps: 0,
    urgentSteps: 0,
    reloads: 0,
    failures: 0,
    /** Number of files that failed config validation. */
    refusals: 0,
    reloadFailures: 0,
    rollbacks: 0,
    /** Number of times that drift was detected in the proxy or the file. */
    drift: 0,
  };
}
