import * as json from "../../base/json/json-schema.ts";
import type {} from "../../observe/introspection-methods.ts";
import { getBalancerTraits } from "../model/balancer-traits.ts";
import { adminStateCauses, adminStates, safeguardKinds } from "../model/desired-state.ts";
import { serviceStates } from "../model/service-health.ts";
import {
  type MemberVerdict,
  needsAttention,
  trafficStates,
  type Verdict,
  verdicts,
} from "../model/verdict.ts";

export type LbStatus = json.Infer<typeof lbStatusSchema>;

// The method is declared here, because `observe` cannot import the load balancer's types.
declare module "../../observe/introspection-methods.ts" {
  interface IntrospectionResponses {
    /** Returns the load balancer's status, or null if the agent has no balancer. */
    readonly "lb-status": { readonly status: LbStatus | null };
  }
}

export type VirtualIpStatus = json.Infer<typeof virtualIp>;
export type BalancerStatus = json.Infer<typeof balancer>;
export type ReconcileSummary = NonNullable<BalancerStatus["last"]>;
export type NextBalancerAction = NonNullable<BalancerStatus["next"]>;
export type PoolStatus = BalancerStatus["pools"][number];
export type ServiceHealth = json.Infer<typeof service>;
export type ServerStatus = json.Infer<typeof server>;
export type DrainResponse = json.Infer<typeof drainResponseSchema> & { readonly verdict: Verdict };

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

const server = json.component("Server", "The desired and live state of one server in a pool.", {
  node: json.string,
  ip: json.string,
  port: json.integer,
  /** Present if a member of the handler pool has no `port` tag, so that `port` is its gossip port. */
  isPortUnknown: json.onlyTrue.optional,
  /** Present if the member is not ready only because its application is slow. */
  isDegraded: json.onlyTrue.optional,
  /** Present if the member fails its readiness checks, but can be used as a last resort. */
  isFailing: json.onlyTrue.optional,
  weight: json.number,
  desired: json.object({
    admission: json.oneOf(...adminStates),
    cause: json.oneOf(...adminStateCauses),
  }).nullable,
  /** Whether the server's address was in the config file at the last read. */
  inFile: json.boolean,
  served: json.object({
    name: json.string,
    state: json.oneOf("ready", "drain", "maint"),
    weight: json.number,
    up: json.boolean,
    inUse: json.integer,
    /** Present if `inUse` is 0 only because the server's requests cannot be counted. */
    isInUseUnknown: json.onlyTrue.optional,
  }).nullable,
  /** Time at which the server's desired or live state last changed. */
  since: json.dateTime,
  verdict: json.oneOf(...verdicts),
  reason: json.string.nullable,
});

const service = json.component(
  "Service",
  "Whether the traffic of a pool, or of one role of the handler pool, is served.",
  {
    /** Such as `role=api`. Absent for the only service of a pool that has had members. */
    label: json.string.optional,
    state: json.oneOf(...serviceStates),
    /** Number of servers that the proxy has in rotation, including static ones. */
    inRotation: json.integer,
    /** The most common cause of the state, or null if the service is healthy and has a running agent. */
    cause: json.string.nullable,
    /** The first of the members to which the cause applies. */
    nodes: json.strings,
    /** Number of members to which the cause applies. */
    nodeCount: json.integer,
    /** The first of the members that left without draining. Present only if that caused an outage. */
    undrained: json.strings.optional,
  },
);

const balancer = json.component("Balancer", "The status of one balancer.", {
  name: json.string,
  kind: json.string,
  file: json.string,
  dryRun: json.boolean,
  condition: json.oneOf(...balancerConditions),
  /** Time at which `condition` last changed. */
  since: json.dateTime,
  /** True unless the last reconciliation failed or the proxy is unreachable. */
  ok: json.boolean,
  /**
   * One-line error that includes the validator's or the proxy's output, or null if `ok` is true.
   */
  reason: json.string.nullable,
  /** Version of the desired state, or null during warm-up. */
  version: json.string.nullable,
  /**
   * The version that the proxy was last confirmed to serve in full. It equals `version` only
   * while the latest observation of the proxy confirms it.
   */
  applied: json.string.nullable,
  appliedAt: json.dateTime.nullable,
  /** The version that the file on disk was last written for. */
  written: json.string.nullable,
  last: json.object({
    at: json.dateTime,
    /** The trigger, such as `membership changed`, `periodic sync` or `start`. */
    cause: json.string,
    result: json.oneOf("confirmed", "waiting", "failed", "nothing to do"),
    /** How the proxy was updated. `none` means that it was not changed. */
    way: json.oneOf("none", "runtime", "reload"),
    tookMillis: json.number,
    error: json.string.nullable,
    /** Time of the most recent failure, which later successes do not clear. */
    failedAt: json.dateTime.nullable,
    lastError: json.string.nullable,
  }).nullable,
  next: json.object({
    /** One-line description of the action, such as `reload: a server was added`. */
    what: json.string,
    /** One-line description of what the action waits for, such as `the minimum reload interval`. */
    waitsFor: json.string,
    /** Expected time of the action, or null if unknown. */
    at: json.dateTime.nullable,
  }).nullable,
  /**
   * Matching members that receive no traffic, with reasons (`web2: no response from 10.0.0.3:8080
   * (...)`), followed by the driver's pending operations (`web/s04: 3 requests in flight`).
   */
  waits: json.strings,
  /**
   * The pools that are updated by reloads because the runtime API cannot update them. A stored
   * status file may lack the field.
   */
  reloadFallbacks: json.array(json.object({ pool: json.string, reason: json.string })).optional,
  /** Identifies the servers' positions in the pools that hash their clients, if there are any. */
  hashLayout: json.string.optional,
  /** Number of servers in rotation that do not fit in `SERF_POOL_SERVERS`, if any. */
  omittedServers: json.integer.optional,
  /** The members that the handler pool's scripts have failed to add, if those are the only failures. */
  failedJoins: json.strings.optional,
  pools: json.array(
    json.object({
      name: json.string,
      /** The hosts that are routed to the pool. Present only for the pool of a service. */
      hosts: json.strings.optional,
      /** Absent for a pool that is being removed. A stored status file may also lack the field. */
      services: json.array(service).optional,
      /** Sorted by node, IP and port. Live servers that are not in the desired state come last. */
      servers: json.array(server),
      /** Number of free slots. */
      free: json.integer,
      /** Present if the tags of the alive members leave the pool empty. */
      emptyReason: json.string.optional,
    }),
  ),
  holds: json.array(
    json.object({
      pool: json.string,
      kind: json.oneOf(...safeguardKinds),
      nodes: json.strings,
      reason: json.string,
      until: json.dateTime.nullable,
    }),
  ),
  /**
   * The verdicts of the members that a pool selects and that are neither serving nor on standby,
   * unless they asked to be drained. This includes members that have no entry in `pools`.
   */
  unserved: json.array(
    json.object({
      pool: json.string,
      node: json.string,
      verdict: json.oneOf(...verdicts),
      reason: json.string.nullable,
      remedy: json.string.optional,
    }),
  ),
  /**
   * The members that left without ever being ready, such as one-off jobs, unless their service has lost
   * all of its servers. Reports omit them. Absent if there are none.
   */
  unreportedDepartures: json.strings.optional,
  refused: json.array(json.object({ pool: json.string, node: json.string, reason: json.string })),
  damped: json.array(
    json.object({ node: json.string, penalty: json.number, until: json.dateTime.nullable }),
  ),
  /** ID of the serving process, or null if the proxy is unreachable. */
  process: json.string.nullable,
  /** Number of old workers that are still finishing their connections. */
  lingering: json.integer,
  counters: json.object(
    Object.fromEntries(
      Object.keys(createBalancerCounters()).map((name) => [name, json.integer]),
    ) as Record<keyof BalancerCounters, typeof json.integer>,
  ),
});

/** The state of the virtual IP as seen from this node. */
const virtualIp = json.object({
  /** The address in CIDR notation. */
  address: json.string,
  /** Name of the network interface, or null if no interface is in the address's subnet. */
  interface: json.string.nullable,
  /**
   * This node's role. It has the address in `holds` and in `yields` (waiting to hand it over). It
   * does not have the address in `ready`, `held` (hold-down after a recent loss) and `unfit`.
   * `waiting` means that membership is not known yet.
   */
  state: json.oneOf("holds", "yields", "ready", "held", "unfit", "taking", "dropping", "waiting"),
  /** The member that holds the address, or null if no member claims it. */
  holder: json.string.nullable,
  /** Other members that also claim to hold the address. */
  rivals: json.strings,
  /** The holder's election term, which increases with every takeover. */
  term: json.integer.nullable,
  /** Time at which `state` last changed. */
  since: json.dateTime,
  /** One-line explanation of the state. */
  reason: json.string,
  /** One-line error if the address could not be added to or removed from the interface. */
  trouble: json.string.nullable,
  /**
   * Whether this node has lost quorum, meaning that it sees fewer than half of the recently alive
   * members.
   */
  cutOff: json.boolean,
  /** Number of times that this node has acquired or released the address. */
  moves: json.integer,
});

/**
 * The load balancer's complete status, as shown by `lb status` and stored in `status.json`.
 *
 * Times are ISO 8601 in UTC. Unknown values are null. Only the keys marked as optional can be absent.
 */
export const lbStatusSchema = json.component("LbStatus", "The status of all balancers.", {
  /** Time at which the status was captured. */
  at: json.dateTime,
  /**
   * The process that maintains the file, and the deadline for its next heartbeat write. Null
   * after a one-shot run, or if there is no file.
   */
  keeper: json.object({
    pid: json.integer,
    renewedBy: json.dateTime,
    /** Present only in the last status that the process wrote, if it stopped cleanly. */
    stopped: json.onlyTrue.optional,
  }).nullable,
  /** Name of the local member, or an empty string if unknown. */
  self: json.string,
  /** Whether the local member has joined the cluster. */
  joined: json.boolean,
  virtualIp: virtualIp.nullable.describe("The virtual IP, or null if none is configured."),
  /** The balancers, in configuration order. */
  balancers: json.array(balancer),
});

/** One balancer's verdicts for a node, combined over all of its pools, as sent for `lb-drained`. */
export const drainResponseSchema = json.object({
  balancer: json.string,
  node: json.string,
  state: json.oneOf(...trafficStates),
  /**
   * The most severe verdict, preferring the pools from which the node is missing. Handler scripts
   * send none.
   */
  verdict: json.oneOf(...verdicts).orUndefined,
  reason: json.string.orUndefined,
  /** Number of in-flight requests or sessions on the node. */
  inUse: json.integer.orElse(0),
  /**
   * Whether the balancer has received a deadline for the drain in progress. Absent if there is no
   * such drain or the responder does not support deadlines.
   */
  hasDeadline: json.boolean.orUndefined,
  /** Number of connections that were closed because they outlasted the drain, if any. */
  closed: json.count.orUndefined,
  /**
   * What was left at the drain's deadline: an old worker that may still send the node a request if the
   * state is `out`, or whatever holds up the drain if it is `draining`.
   */
  warning: json.string.orUndefined,
  /** The pools, or services of the handler pool, that have no server in rotation without the node. */
  emptied: json.lenientArray(json.string).orUndefined,
  /** True if a pool selects the node, but the node is neither serving nor on standby there. */
  missing: json.onlyTrue.orUndefined,
  /** True if the balancer is paused, and therefore applies no change. */
  paused: json.onlyTrue.orUndefined,
  /** True if the state is `out` only because a fixed wait has passed, as the proxy cannot be seen. */
  assumed: json.onlyTrue.orUndefined,
});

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

/** Returns the names of the members whose service port the balancer does not know. */
export function listMembersWithoutPort({ pools }: BalancerStatus): readonly string[] {
  return pools.flatMap(({ servers }) => servers.flatMap((it) => (it.isPortUnknown ? it.node : [])));
}

/** Formats the number of a server's requests or sessions, or a dash if it is unknown. */
export function formatInUse({ served }: ServerStatus): string {
  return served === null || served.isInUseUnknown ? "-" : String(served.inUse);
}

/** Returns the display label for a balancer's condition. The JSON value `in step` is shown as "in sync". */
export function formatBalancerCondition(balancer: BalancerStatus): string {
  if (hasAppliedNothing(balancer)) return "nothing applied yet";
  return balancer.condition === "in step" ? "in sync" : balancer.condition;
}

/**
 * Whether a handler pool has had no server to give to its scripts since it started. Nothing is pending,
 * but the proxy still has the list from before the start, which the pool cannot read.
 */
export function hasAppliedNothing({ condition, counters, kind, pools }: BalancerStatus): boolean {
  if (getBalancerTraits(kind).knowsProxy || condition !== "in step") return false;
  // The successful runs of the scripts are counted as reloads.
  const hasRun = counters.reloads > 0;
  return !hasRun && pools.every(({ servers }) => servers.every(({ served }) => served === null));
}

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
