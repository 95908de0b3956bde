import { hasLeftUndrained, undrainedDescription } from "../../base/cluster/departure.ts";
import type { Member } from "../../base/cluster/member.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { pluralize } from "../../base/text/format-text.ts";
import { quotePositionalArgument } from "../../doctor/finding.ts";
import { hasFailedWhileDraining, interruptedDrainCause } from "../../observe/interrupted-drain.ts";
import type { MemberFilter } from "../../rpc/api.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { fetchGossipMembers } from "../rpc-requests.ts";

/** Members that have left stay listed for a day, so a pattern can match those of many deploys. */
const maxListedMembers = 5;

/**
 * Says what has become of the members that would match `filter` if they were alive. Returns no lines
 * if the filter asks for another status.
 */
export async function describeDepartedMembers(
  agent: RpcClient,
  filter: MemberFilter,
): Promise<readonly string[]> {
  if (filter.status !== "alive") return [];
  // A pattern for the statuses would make the agent load its regular expression engine.
  const members = await fetchGossipMembers(agent, { ...filter, status: "" });
  const departed = members.filter(({ status }) => status !== "alive");
  const sorted = departed.toSorted((a, b) => compareStrings(a.name, b.name));
  const lines = sorted.slice(0, maxListedMembers).map((member) => {
    const command = `gossipd why ${quotePositionalArgument(member.name)}`;
    return `${member.name}: ${describeDeparture(member)}; for details, run: ${command}`;
  });
  const omitted = sorted.length - lines.length;
  return omitted === 0 ? lines : [...lines, `${pluralize(omitted, "more member")} left or failed`];
}

function describeDeparture(member: Member): string {
  if (hasLeftUndrained(member)) return undrainedDescription;
  if (hasFailedWhileDraining(member)) return `failed; it ${interruptedDrainCause}`;
  if (member.status === "failed") return "failed, because its agent stopped responding";
  return member.status === "leaving" ? "is leaving the cluster" : "left the cluster";
}
