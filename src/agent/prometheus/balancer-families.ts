import { adminStateCauses, adminStates } from "../../lb/model.js";
import {
  type BalancerStatus,
  balancerConditions,
  type PoolStatus,
  type ServerStatus,
  type VirtualIpStatus,
} from "../../lb/report/status.js";
import {
  countByLabel,
  familiesPerItem,
  fieldFamilies,
  type MetricFamilies,
  type MetricSource,
} from "./family.js";

/**
 * Maximum number of pools exported per balancer. Pools come from the gossipd and proxy
 * configurations.
 */
const maxPools = 100;

/**
 * The states of a server in the proxy. `down` means that the proxy's own health check is failing.
 */
const servedStates = ["ready", "drain", "maint", "down"] as const;

const poolFamilies: MetricFamilies<PoolStatus> = {
  "gossipd_balancer_servers_wanted{admission}": {
    help: "Servers that a pool should have, by what they should get",
    read: ({ servers }) => countByLabel(adminStates, servers, ({ desired }) => desired?.admission),
  },
  "gossipd_balancer_servers_by_cause{cause}": {
    help: "Servers that a pool should have, by why they should get what they get",
    read: ({ servers }) => countByLabel(adminStateCauses, servers, ({ desired }) => desired?.cause),
  },
  "gossipd_balancer_servers_served{state}": {
    help: "Servers of a pool as the proxy has them",
    read: ({ servers }) => countByLabel(servedStates, servers, servedState),
  },
  gossipd_balancer_servers_missing: {
    help: "Servers that should get requests and do not",
    read: ({ servers }) => servers.filter(isMissing).length,
  },
  gossipd_balancer_slots_free: {
    help: "Places of a pool that a server can take without a reload",
    read: ({ free }) => free,
  },
};

const perBalancerFamilies: MetricFamilies<BalancerStatus> = {
  gossipd_balancer_in_step: {
    help: "1 if the proxy was seen to serve what the members say",
    read: (balancer) => (balancer.dryRun ? undefined : isInSync(balancer)),
  },
  gossipd_balancer_ok: {
    help: "0 if the last round failed or the proxy cannot be asked",
    read: ({ ok }) => ok,
  },
  gossipd_balancer_applied_timestamp_seconds: {
    help: "When a change was last confirmed by the proxy, in seconds since 1970",
    read: ({ appliedAt }) => (appliedAt === null ? undefined : Date.parse(appliedAt) / 1_000),
  },
  "gossipd_balancer_condition{condition}": {
    help: "1 of the condition that the balancer is in, 0 of the others",
    read: ({ condition }) =>
      balancerConditions.map((candidate) => [candidate, candidate === condition]),
  },
  ...fieldFamilies(({ counters }: BalancerStatus) => counters, {
    passes:
      "gossipd_balancer_rounds_total Times that the proxy was compared with what the members say",
    changes: "gossipd_balancer_changes_total Rounds that changed the file or the proxy",
    failures: "gossipd_balancer_failures_total Rounds that failed",
    refusals: "gossipd_balancer_refusals_total Files that the checker of the proxy refused",
    reloads: "gossipd_balancer_reloads_total Reloads of the proxy that were confirmed",
    reloadFailures: "gossipd_balancer_reload_failures_total Reloads of the proxy that failed",
    rollbacks: "gossipd_balancer_rollbacks_total Times that the last good file was put back",
    runtimeSteps:
      "gossipd_balancer_runtime_steps_total Changes of the running proxy without a reload",
    drift:
      "gossipd_balancer_drift_total Times that the proxy or the file was not as it was left, and repaired",
  }),
  ...familiesPerItem("pool", ({ pools }: BalancerStatus) => pools.slice(0, maxPools), poolFamilies),
  gossipd_balancer_waits: {
    help: "What only time ends, such as requests under way on a server that drains",
    read: ({ waits }) => waits.length,
  },
  gossipd_balancer_holds: {
    help: "Pools that are kept from what the members say, such as one that would become empty",
    read: ({ holds }) => holds.length,
  },
  gossipd_balancer_members_refused: {
    help: "Members that match a pool and cannot be in it",
    read: ({ refused }) => refused.length,
  },
  gossipd_balancer_members_damped: {
    help: "Members that are held out because they came and went too often",
    read: ({ damped }) => damped.filter(({ until }) => until !== null).length,
  },
  gossipd_balancer_old_workers: {
    help: "Old workers of the proxy that still serve their last connections",
    read: ({ lingering }) => lingering,
  },
};

/** Virtual IP metrics: which node holds the address and how often it has moved. */
const virtualIpFamilies: MetricFamilies<VirtualIpStatus> = {
  gossipd_virtual_ip_held: {
    help: "1 if the address is on an interface of this node",
    read: ({ state }) => state === "holds" || state === "yields",
  },
  gossipd_virtual_ip_holders: {
    help: "Members that say that they have the address, this node included; 1 is right",
    read: ({ holder, rivals }) => Number(holder !== null) + rivals.length,
  },
  gossipd_virtual_ip_fit: {
    help: "1 if this node has the address or could take it now",
    read: ({ state }) => state !== "unfit" && state !== "waiting",
  },
  gossipd_virtual_ip_moves_total: {
    help: "Times that the address was put on an interface of this node or taken off",
    read: ({ moves }) => moves,
  },
};

/** Load balancer metrics: desired state, live state and reconciliation activity. */
export const balancerFamilies: MetricFamilies = {
  ...familiesPerItem(
    "balancer",
    ({ lbComponent }: MetricSource) => lbComponent.status?.balancers ?? [],
    perBalancerFamilies,
  ),
  ...familiesPerItem("address", listVirtualIps, virtualIpFamilies),
};

function listVirtualIps({ lbComponent }: MetricSource): (VirtualIpStatus & { name: string })[] {
  const status = lbComponent.status?.virtualIp;
  return status ? [{ ...status, name: status.address }] : [];
}

function isInSync({ applied, ok, version }: BalancerStatus): boolean {
  return ok && version !== null && applied === version;
}

function servedState({ served }: ServerStatus): (typeof servedStates)[number] | undefined {
  if (served === null) return undefined;
  return served.state === "ready" && !served.up ? "down" : served.state;
}

function isMissing(server: ServerStatus): boolean {
  return server.desired?.admission === "ready" && servedState(server) !== "ready";
}
