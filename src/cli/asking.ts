import { introduce } from "../base/errors.js";
import { type Bytes, seconds } from "../base/units.js";
import type { MemberFilter, QueryAnswer, RpcMember } from "../rpc/api.js";
import { askMembers, collectAnswers, type Inquiry } from "../rpc/ask-members.js";
import type { RpcClient } from "../rpc/client.js";

/** The name of the agent's own member. */
export async function ownName(agent: RpcClient, failure = "Error querying agent"): Promise<string> {
  const stats = await introduce(failure, () => agent.stats());
  return stats.get("agent")?.get("name") ?? "";
}

/** The members that the agent knows: all, or those that `filter` lets through. */
export function membersOf(agent: RpcClient, filter?: MemberFilter): Promise<readonly RpcMember[]> {
  return introduce("Error retrieving members", () =>
    filter === undefined ? agent.members() : agent.membersFiltered(filter),
  );
}

export function aliveNames(members: readonly RpcMember[]): string[] {
  return members.filter(({ status }) => status === "alive").map(({ name }) => name);
}

/** Sends a query. Calls `begin` once when the agent has taken it, and always before the first `take`. */
export function sendQuery(
  agent: RpcClient,
  inquiry: Inquiry,
  begin: () => void,
  take: (answer: QueryAnswer) => void,
): Promise<void> {
  let hasBegun = false;
  const beginOnce = (): void => {
    if (!hasBegun) begin();
    hasBegun = true;
  };
  // The first answers can arrive before we have seen the agent's confirmation.
  const onAnswer = (answer: QueryAnswer): void => {
    beginOnce();
    take(answer);
  };
  return introduce("Error sending query", () => askMembers(agent, inquiry, onAnswer, beginOnce));
}

/** Asks agents of ours by a query, through any kind of agent; resolves with the answers by name. */
export function askPeers(agent: RpcClient, inquiry: Inquiry): Promise<ReadonlyMap<string, Bytes>> {
  const limited = { ...inquiry, timeout: seconds(3), afterAck: 500 };
  return introduce("Error sending query", () => collectAnswers(agent, limited));
}
