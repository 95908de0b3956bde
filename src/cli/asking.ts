import { introduce } from "../base/errors.js";
import type { Member } from "../base/member.js";
import { type Bytes, seconds } from "../base/units.js";
import type { MemberFilter } from "../rpc/api.js";
import { askMembers, collectAnswers, type Inquiry } from "../rpc/ask-members.js";
import type { RpcClient } from "../rpc/client.js";

/** The name of the agent's own member. */
export async function ownName(agent: RpcClient, failure = "Error querying agent"): Promise<string> {
  const stats = await introduce(failure, () => agent.stats());
  return stats.get("agent")?.get("name") ?? "";
}

/** The members that the agent knows: all, or those that `filter` lets through. */
export function membersOf(agent: RpcClient, filter?: MemberFilter): Promise<readonly Member[]> {
  return introduce("Error retrieving members", () => agent.members(filter));
}

export function aliveNames(members: readonly Member[]): string[] {
  return members.filter(({ status }) => status === "alive").map(({ name }) => name);
}

/** As {@link askMembers}, with Serf's words before a failure. */
export function sendQuery(...asked: Parameters<typeof askMembers>): Promise<void> {
  return introduce("Error sending query", () => askMembers(...asked));
}

/** Asks agents of ours by a query, through any kind of agent; resolves with the answers by name. */
export function askPeers(agent: RpcClient, inquiry: Inquiry): Promise<ReadonlyMap<string, Bytes>> {
  const limited = { ...inquiry, timeout: seconds(3), afterAck: 500 };
  return introduce("Error sending query", () => collectAnswers(agent, limited));
}
