import { formatTruncatedList, pluralize } from "../base/format-text.js";
import { balancerTagName, isDrainingOrInMaintenance, type Member } from "../base/member.js";
import { type LbStatusResponse, parseDrainResponses, parseStatusResponses } from "../lb/queries.js";
import type { MemberFilter } from "../rpc/api.js";
import type { RpcClient } from "../rpc/client.js";
import type { QueryRequest } from "../rpc/query-members.js";
import { queryMemberListDigests } from "./members/agreement.js";
import { escapeControlCharacters, escapeControlsAndWhitespace } from "./output.js";
import { fetchMembers, getAliveMemberNames, sendBuiltinQuery } from "./rpc-requests.js";
import { findDisagreement, summarizeNames, type WaitConditionState } from "./wait-conditions.js";

/**
 * Checks that every balancer has applied its desired state, has the same view of membership as the
 * agent, and sends traffic to those members matching `filter` that belong in its pools. The view
 * cannot be verified for a balancer that runs next to a Serf agent.
 */
export async function checkBalancersInSync(
  agent: RpcClient,
  filter: MemberFilter,
): Promise<WaitConditionState> {
  const members = await fetchMembers(agent);
  const balancerNodes = getAliveMemberNames(
    members.filter(({ tags }) => tags.has(balancerTagName)),
  );
  if (balancerNodes.length === 0)
    return { isMet: false, description: "no member is running a load balancer" };
  const recipients = { filterTags: new Map([[balancerTagName, "."]]), awaited: balancerNodes };
  const differing = findDisagreement(members, await queryMemberListDigests(agent, recipients));
  if (differing !== undefined) return differing;
  const responses = await sendBuiltinQuery(agent, { name: "lb-status", ...recipients });
  const unresponsive = balancerNodes.filter((name) => !responses.has(name));
  if (unresponsive.length > 0)
    return { isMet: false, description: describeUnresponsive(unresponsive) };
  const balancers = [...responses].flatMap(([member, payload]) =>
    omitDryRuns(
      parseStatusResponses(payload),
      members.find(({ name }) => name === member),
    ).map((response) => ({ member, response })),
  );
  const waiting = balancers.flatMap(({ member, response }) => {
    const reason = explainNotApplied(response);
    return reason === undefined ? [] : `${response.balancer} on ${member}: ${reason}`;
  });
  if (waiting.length > 0)
    return { isMet: false, description: escapeControlCharacters(formatTruncatedList(waiting, 1)) };
  const unserved = await describeUnservedMembers(agent, filter, recipients, balancers);
  if (unserved !== undefined) return { isMet: false, description: unserved };
  const description = `${pluralize(balancers.length, "load balancer")} in sync`;
  return { isMet: balancers.length > 0, description };
}

/** Omits the balancers that are not in the member's tag, which lists those that apply changes. */
function omitDryRuns(
  responses: readonly LbStatusResponse[],
  member: Member | undefined,
): readonly LbStatusResponse[] {
  const names = member?.tags.get(balancerTagName)?.split(",") ?? [];
  const active = responses.filter(({ balancer }) => names.includes(balancer));
  // A handler script may respond under a name that is not in the tag.
  return active.length > 0 ? active : responses;
}

/**
 * Maximum number of members to query individually, because each query is gossiped to all members.
 */
const maxQueriedMembers = 16;

/**
 * Describes the matching members that belong in a pool but receive no traffic, for example because
 * their service has not passed its first health check. Returns undefined if there are none.
 */
async function describeUnservedMembers(
  agent: RpcClient,
  filter: MemberFilter,
  recipients: Pick<QueryRequest, "awaited" | "filterTags">,
  balancers: readonly { readonly member: string; readonly response: LbStatusResponse }[],
): Promise<string | undefined> {
  // A balancer reports its condition only while it is not in sync.
  const unsettled = balancers.filter(({ response }) => response.condition !== undefined);
  if (unsettled.length === 0) return undefined;
  const matching = await fetchMembers(agent, filter);
  const names = getAliveMemberNames(
    matching.filter(({ tags }) => !isDrainingOrInMaintenance(tags)),
  );
  if (names.length > maxQueriedMembers) {
    const count = Math.max(...unsettled.map(({ response }) => response.unserved ?? 0));
    return count === 0 ? undefined : `${pluralize(count, "member")} not receiving traffic yet`;
  }
  const required = [...new Set(unsettled.map(({ member }) => member))];
  for (const name of names) {
    const payloads = await sendBuiltinQuery(agent, {
      name: "lb-drained",
      payload: name,
      ...recipients,
    });
    const unresponsive = required.filter((member) => !payloads.has(member));
    if (unresponsive.length > 0) return describeUnresponsive(unresponsive);
    if ([...payloads.values()].flatMap(parseDrainResponses).some(({ missing }) => missing === true))
      return `${escapeControlsAndWhitespace(name)} is not receiving traffic yet`;
  }
  return undefined;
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
