import { withPrefixAsync } from "../base/errors.js";
import type { Member } from "../base/member.js";
import { type Bytes, seconds } from "../base/units.js";
import type { MemberFilter } from "../rpc/api.js";
import { collectResponses, type QueryRequest, queryMembers } from "../rpc/ask-members.js";
import type { RpcClient } from "../rpc/client.js";

/** Returns the agent's node name. */
export async function ownName(agent: RpcClient, failure = "Error querying agent"): Promise<string> {
  const stats = await withPrefixAsync(failure, () => agent.stats());
  return stats.get("agent")?.get("name") ?? "";
}

/** Returns the members known to the agent, optionally filtered. */
export function membersOf(agent: RpcClient, filter?: MemberFilter): Promise<readonly Member[]> {
  return withPrefixAsync("Error retrieving members", () => agent.members(filter));
}

export function aliveNames(members: readonly Member[]): string[] {
  return members.filter(({ status }) => status === "alive").map(({ name }) => name);
}

/** Calls {@link queryMembers} and adds Serf's error prefix on failure. */
export function sendQuery(...asked: Parameters<typeof queryMembers>): Promise<void> {
  return withPrefixAsync("Error sending query", () => queryMembers(...asked));
}

/**
 * Queries gossipd members through a gossipd or Serf agent. Resolves with the responses, keyed by
 * node name.
 */
export function askPeers(
  agent: RpcClient,
  inquiry: QueryRequest,
): Promise<ReadonlyMap<string, Bytes>> {
  const limited = { ...inquiry, timeout: seconds(3), afterAck: 500 };
  return withPrefixAsync("Error sending query", () => collectResponses(agent, limited));
}
