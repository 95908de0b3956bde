import {
  describeUnknownState,
  isDrainingOrInMaintenance,
  type Member,
  runsBalancer,
} from "../../base/cluster/member.ts";
import { formatTruncatedList, pluralize } from "../../base/text/format-text.ts";
import { selectBalancers } from "../../rotation/cluster/balancer-acks.ts";
import {
  type LbStatusResponse,
  mayBeTruncated,
  parseDrainResponses,
  parseStatusResponses,
} from "../../rotation/cluster/queries.ts";
import { formatVerdict, needsAttention } from "../../rotation/model/verdict.ts";
import type { MemberFilter } from "../../rpc/api.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { queryMemberListDigests } from "../members/agreement.ts";
import { escapeControlCharacters } from "../output.ts";
import { fetchGossipMembers, getAliveMemberNames, sendBuiltinQuery } from "../rpc-requests.ts";
import { addressToBalancers, queryVerdicts } from "./balancer-cluster.ts";
import { findDisagreement, summarizeNames, type WaitConditionState } from "./wait-conditions.ts";

/** Maximum number of members that are checked for being in no pool. Each check takes a query. */
const maxCheckedMembers = 16;

/** One balancer and its response to `lb-status`. */
interface BalancerReport {
  readonly member: string;
  readonly balancer: string;
  /** Undefined if the balancer's line did not fit in the response. */
  readonly status: LbStatusResponse | undefined;
}

/**
 * Checks that every balancer has applied its desired state, has the same view of membership as the
 * agent, and has the members that match `filter` in service in all pools that select them. The view
 * cannot be verified for a balancer that runs next to a Serf agent.
 */
export async function checkBalancersInSync(
  agent: RpcClient,
  filter: MemberFilter,
): Promise<WaitConditionState> {
  const members = await fetchGossipMembers(agent);
  const hosts = members.filter(({ status, tags }) => status === "alive" && runsBalancer(tags));
  const hostNames = hosts.map(({ name }) => name);
  if (hosts.length === 0) return unmet("no member is running a load balancer");
  const digests = await queryMemberListDigests(agent, addressToBalancers(hostNames));
  const differing = findDisagreement(members, digests);
  if (differing !== undefined) return differing;
  const responses = await sendBuiltinQuery(agent, {
    name: "lb-status",
    ...addressToBalancers(hostNames),
  });
  const unresponsive = hostNames.filter((name) => !responses.has(name));
  if (unresponsive.length > 0) return unmet(describeUnresponsive(unresponsive));
  const reports = hosts.flatMap((host) => listReports(host, responses.get(host.name)));
  const waiting = reports.flatMap(({ balancer, member, status }) => {
    const reason = status === undefined ? "no status in the response" : explainNotApplied(status);
    return reason === undefined ? [] : `${balancer} on ${member}: ${reason}`;
  });
  if (waiting.length > 0) return unmet(formatTruncatedList(waiting, 1));
  const matching = await fetchGossipMembers(agent, filter);
  const isFiltered = filter.name !== "" || filter.tags.size > 0;
  const missing = await describeMissingMember(agent, matching, isFiltered, reports);
  if (missing !== undefined) return unmet(missing);
  const unused = isFiltered ? await describeUnusedMembers(agent, matching, hostNames) : [];
  const note = unused.length === 0 ? "" : `, but ${formatTruncatedList(unused, 3)}`;
  return {
    isMet: true,
    description: `${pluralize(reports.length, "load balancer")} in sync${note}`,
  };
}

function listReports(
  { name, tags }: Member,
  payload: Uint8Array = new Uint8Array(),
): readonly BalancerReport[] {
  const lines = parseStatusResponses(payload);
  // Lines are sorted by severity, so those that follow a healthy one would have reported nothing.
  const last = lines.at(-1);
  const omitted = last && isSettled(last) && mayBeTruncated(payload, name) ? last : undefined;
  return selectBalancers(tags, lines).map((balancer) => ({
    member: name,
    balancer,
    status: lines.find((line) => line.balancer === balancer) ?? omitted,
  }));
}

/** Returns true if the balancer is in sync and no member is missing from its pools. */
function isSettled({ condition, unserved = 0 }: LbStatusResponse): boolean {
  return condition === undefined && unserved === 0;
}

/**
 * Returns true if a status does not rule out that `node` is missing from a pool. A balancer omits
 * the names if their list is too long.
 */
function mayBeMissing({ status }: BalancerReport, node: string): boolean {
  return status !== undefined && (status.missing?.includes(node) ?? !isSettled(status));
}

/** Describes the first matching member that is not in service, or returns undefined if all are. */
async function describeMissingMember(
  agent: RpcClient,
  matching: readonly Member[],
  isFiltered: boolean,
  reports: readonly BalancerReport[],
): Promise<string | undefined> {
  for (const node of getAliveMemberNames(
    matching.filter(({ tags }) => !isDrainingOrInMaintenance(tags)),
  )) {
    const asked = reports.filter((report) => mayBeMissing(report, node));
    if (asked.length === 0) continue;
    const payloads = await queryVerdicts(agent, node, [
      ...new Set(asked.map(({ member }) => member)),
    ]);
    for (const { balancer, member } of asked) {
      const lines = parseDrainResponses(payloads.get(member) ?? new Uint8Array());
      const response = lines.find((line) => line.balancer === balancer);
      if (response === undefined) return describeUnresponsive([member]);
      const { missing, reason = null, verdict } = response;
      // A manual override delays only a wait that asks for the member.
      if (missing && (isFiltered || needsAttention(verdict)))
        return `${balancer} on ${member}: ${node} is ${formatVerdict({ verdict, reason })}`;
    }
  }
  return undefined;
}

/**
 * Describes the members that get no requests although they did not ask for that. They do not delay the
 * wait, because a filter may also match members that are not meant to be servers.
 */
async function describeUnusedMembers(
  agent: RpcClient,
  matching: readonly Member[],
  hosts: readonly string[],
): Promise<readonly string[]> {
  const alive = matching.filter(({ status }) => status === "alive").slice(0, maxCheckedMembers);
  const descriptions = alive.map(async ({ name, tags }) => {
    const unknownState = describeUnknownState(tags);
    if (unknownState !== undefined) return `${name} is out: ${unknownState}`;
    if (isDrainingOrInMaintenance(tags)) return [];
    const payloads = await queryVerdicts(agent, name, hosts);
    const responses = [...payloads.values()].flatMap(parseDrainResponses);
    // A pool that selects the member gives a reason for leaving it out.
    const isUnused =
      responses.length >= hosts.length &&
      responses.every(({ reason, verdict }) => verdict === "out" && !reason);
    return isUnused ? `${name} is not in any pool` : [];
  });
  return (await Promise.all(descriptions)).flat();
}

function unmet(description: string): WaitConditionState {
  return { isMet: false, description: escapeControlCharacters(description) };
}

function describeUnresponsive(members: readonly string[]): string {
  return `no response from the load balancers on ${summarizeNames(members)}`;
}

/** Returns why a balancer is not in sync, or undefined if it is. */
function explainNotApplied({
  applied,
  condition,
  holds,
  ok,
  reason,
  version,
}: LbStatusResponse): string | undefined {
  if (!ok) return reason ?? "failed";
  if (condition === "paused" && applied !== version) return "paused";
  if (holds > 0) return `${pluralize(holds, "pool")} on hold`;
  if (version === null) return "waiting for the member list";
  return applied === version ? undefined : "changes not applied yet";
}
