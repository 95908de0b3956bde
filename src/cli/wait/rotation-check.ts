import { type Member, runsBalancer } from "../../base/cluster/member.ts";
import { type Millis, seconds } from "../../base/units.ts";
import type { BalancerAckTracker, BalancerDrainAck } from "../../rotation/cluster/balancer-acks.ts";
import {
  formatConnectRequest,
  type LbStatusResponse,
  parseRefusedAddresses,
  parseStatusResponses,
} from "../../rotation/cluster/queries.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { collectQueryResponses } from "../../rpc/query-members.ts";
import {
  agreesAboutMember,
  createMemberListDigest,
  queryMemberListDigests,
} from "../members/agreement.ts";
import { sendBuiltinQuery } from "../rpc-requests.ts";
import { addressToBalancers, createBalancerCluster } from "./balancer-cluster.ts";
import { describeAcknowledgement, formatBalancerName } from "./drain-report.ts";

/** An alive member that runs balancers. */
export interface BalancerHostInfo extends Pick<Member, "name" | "tags"> {
  /** How its member list compares with the local agent's. Serf agents do not report theirs. */
  readonly view: "same" | "different" | "unknown";
  /** Empty if its balancer is a handler script, which responds only to `lb-drained`. */
  readonly statuses: readonly LbStatusResponse[];
}

/** Whether a member is in rotation. It is `undecided` if a balancer may send it requests all the same. */
export type RotationState =
  { readonly kind: "serving" } | { readonly kind: "out" | "undecided"; readonly reason: string };

const verdictTimeout: Millis = seconds(3);

/** Collects what {@link checkRotation} needs to know about the balancers, once for all members. */
export async function inspectBalancerHosts(agent: RpcClient): Promise<readonly BalancerHostInfo[]> {
  const members = await agent.gossipMembers();
  const hosts = members.filter(({ status, tags }) => status === "alive" && runsBalancer(tags));
  if (hosts.length === 0) return [];
  const recipients = addressToBalancers(hosts.map(({ name }) => name));
  const [digests, responses] = await Promise.all([
    queryMemberListDigests(agent, recipients),
    sendBuiltinQuery(agent, { name: "lb-status", ...recipients }),
  ]);
  const { present } = createMemberListDigest(members);
  return hosts.map(({ name, tags }) => {
    const statuses = parseStatusResponses(responses.get(name) ?? new Uint8Array());
    const digest = digests.get(name);
    if (digest === undefined) return { name, tags, statuses, view: "unknown" };
    return { name, tags, statuses, view: digest.present === present ? "same" : "different" };
  });
}

/**
 * Checks that at least one balancer sends traffic to `member`, and that every balancer that selects it
 * does. Only the verdicts count, because a balancer can keep a member in rotation despite its state tag.
 */
export async function checkRotation(
  agent: RpcClient,
  hosts: readonly BalancerHostInfo[],
  member: Member,
  tracker: BalancerAckTracker,
): Promise<RotationState> {
  // A balancer that lags behind would deny that it selects the member, or judge its predecessor.
  for (const { name, view } of hosts) {
    if (view === "different" && !(await agreesAboutMember(agent, name, member)))
      return { kind: "undecided", reason: `${name} disagrees with the agent about this member` };
  }
  const cluster = createBalancerCluster(agent);
  const responded: string[] = [];
  const awaited = hosts.map(({ name }) => name);
  await tracker.poll(cluster, awaited, verdictTimeout, (name) => responded.push(name));
  tracker.retain(responded);
  const acks = tracker.list(hosts, cluster.now());
  const selecting = hosts.flatMap((host) =>
    acks
      .filter((ack) => ack.member === host.name && maySelect(host, ack))
      .map((ack) => withPause(host, ack)),
  );
  const state = judgeRotation(member, selecting);
  if (state.kind !== "serving") return state;
  // A balancer that is a handler script cannot be asked to connect.
  const connecting = hosts.filter(
    ({ name, statuses }) => statuses.length > 0 && selecting.some((ack) => ack.member === name),
  );
  return connecting.length === 0 ? state : await checkConnections(agent, connecting, member);
}

/** A server stays in rotation when its application exits, unless a readiness check reports that. */
async function checkConnections(
  agent: RpcClient,
  hosts: readonly BalancerHostInfo[],
  member: Member,
): Promise<RotationState> {
  const responses = await collectQueryResponses(agent, {
    name: "lb-status",
    payload: formatConnectRequest(member.name),
    timeout: verdictTimeout,
    ...addressToBalancers(hosts.map(({ name }) => name)),
  });
  const reasons = hosts.flatMap(({ name }) => {
    const response = responses.get(name);
    if (response === undefined) return `no response from ${name}`;
    return parseRefusedAddresses(response).map(
      (address) => `in rotation, but ${address} refuses connections from ${name}`,
    );
  });
  return reasons.length === 0
    ? { kind: "serving" }
    : { kind: "undecided", reason: reasons.join("; ") };
}

/** Returns false if the balancer is known to have no pool that wants the member. */
function maySelect(
  { statuses, view }: BalancerHostInfo,
  { done, missing, verdict }: BalancerDrainAck,
): boolean {
  if (missing) return true;
  // gossipd reports every selected member that it knows as missing, even if its proxy is unreachable.
  if (view !== "unknown" && statuses.length > 0) return verdict !== "out" && verdict !== "unknown";
  // Other balancers get the same grace period as for `gossipd ready`.
  return !(verdict === "out" && done);
}

/** Takes a pause from the balancer's status, because a shortened ack omits it. */
function withPause({ statuses }: BalancerHostInfo, ack: BalancerDrainAck): BalancerDrainAck {
  const status = statuses.find(({ balancer }) => balancer === ack.balancer);
  return status?.condition === "paused" ? { ...ack, paused: true } : ack;
}

function judgeRotation({ tags }: Member, selecting: readonly BalancerDrainAck[]): RotationState {
  if (selecting.length === 0) {
    // A balancer responds in the same way for a server whose weight is 0.
    const alternative = tags.get("weight") === "0" ? ", or its weight is 0" : "";
    return { kind: "out", reason: `no pool selects it${alternative}` };
  }
  const objections = selecting.filter(({ verdict }) => verdict !== "serving");
  if (objections.length === 0) return { kind: "serving" };
  const reasons = objections.map(
    (ack) => `${formatBalancerName(ack)}: ${describeAcknowledgement(ack, "serving")}`,
  );
  return {
    kind: selecting.every(sendsNoRequests) ? "out" : "undecided",
    reason: reasons.join("; "),
  };
}

function sendsNoRequests({ state, verdict }: BalancerDrainAck): boolean {
  return state === "out" || state === "draining" || verdict === "down" || verdict === "standby";
}
