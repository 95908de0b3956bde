import type { Member } from "../../base/cluster/member.ts";
import { withErrorPrefixAsync } from "../../base/errors.ts";
import { sortEntriesByKey } from "../../base/text/compare-strings.ts";
import { formatTruncatedList, pluralize } from "../../base/text/format-text.ts";
import { type Millis, seconds } from "../../base/units.ts";
import type { LocalAgentInfo } from "../../observe/member-info.ts";
import type { MemberListDigestResponse } from "../../observe/view/view-query.ts";
import type { MemberFilter } from "../../rpc/api.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { createMemberListDigest, queryMemberListDigests } from "../members/agreement.ts";
import { diffMemberLists } from "../members/changes.ts";
import { escapeControlCharacters, escapeControlsAndWhitespace } from "../output.ts";
import { fetchGossipMembers, type fetchMembers, getAliveMemberNames } from "../rpc-requests.ts";
import { describeDepartedMembers } from "./departed-members.ts";

/**
 * A condition for `gossipd wait`. Each call evaluates it once, and rejects with `OperatorError` if
 * it cannot be evaluated.
 */
export type WaitCondition = (agent: RpcClient) => Promise<WaitConditionState>;

export interface WaitConditionState {
  readonly isMet: boolean;
  /** Short description of the current state, such as `3 of 5 members are alive`. */
  readonly description: string;
  /** Further lines that explain why the condition is not met. */
  readonly details?: readonly string[];
}

/** Creates a condition that is met when at least, or exactly, `expected` members match `filter`. */
export function createMemberCountCondition(
  filter: MemberFilter,
  expected: number,
  exactly: boolean,
  listMembers: typeof fetchMembers,
): WaitCondition {
  return async (agent) => {
    const { length } = await listMembers(agent, { ...filter, countOnly: true });
    const state = judgeMemberCount(length, filter, expected, exactly);
    if (length >= expected || filter.name === "") return state;
    return { ...state, details: await describeDepartedMembers(agent, filter) };
  };
}

/** Compares the number of members that match a filter with the expected number. */
export function judgeMemberCount(
  count: number,
  { name, status, tags }: MemberFilter,
  expected: number,
  exactly: boolean,
): WaitConditionState {
  const isMet = exactly ? count === expected : count >= expected;
  const criteria = [...tags].map(([key, pattern]) => `tag ${key}=${pattern}`);
  if (name !== "") criteria.unshift(`name ${name}`);
  const ofTotal = isMet && !exactly ? "" : ` of ${expected}`;
  const lastNumber = ofTotal === "" ? count : expected;
  const noun = lastNumber === 1 ? "member" : "members";
  const filtered = criteria.length === 0 ? "" : ` with ${criteria.join(", ")}`;
  return {
    isMet,
    description: escapeControlCharacters(`${count}${ofTotal} ${noun} ${status}${filtered}`),
  };
}

/**
 * How long the member list must stay unchanged to count as settled. Used only for Serf agents,
 * which do not report this themselves.
 */
const quietPeriod: Millis = seconds(2);

/**
 * Creates a condition that is met when the agent has joined and membership is stable. A gossipd
 * agent reports this itself (see {@link SelfInfo.settled}). A Serf agent counts as settled once its
 * member list has not changed for two seconds.
 */
export function createMembershipSettledCondition(now: () => number): WaitCondition {
  let supportsSelfCommand = true;
  let previous: readonly Member[] | undefined;
  let changedAt = 0;
  return async (agent) => {
    if (supportsSelfCommand) {
      const self = await withErrorPrefixAsync("Error querying agent", () =>
        agent.askIfSupported("self", {}),
      );
      if (self !== undefined) return toSettledState(self);
      supportsSelfCommand = false;
    }
    const members = await fetchGossipMembers(agent);
    if (previous === undefined || diffMemberLists(previous, members).length > 0) changedAt = now();
    previous = members;
    const isMet = now() - changedAt >= quietPeriod;
    return { isMet, description: isMet ? "settled" : "not settled: membership changed recently" };
  };
}

function toSettledState({
  isolated,
  joined,
  members,
  settled,
}: LocalAgentInfo): WaitConditionState {
  if (settled) return { isMet: true, description: "settled" };
  let reason = "membership changed recently";
  if (!joined) reason = "the agent has not joined a cluster yet";
  else if (isolated) reason = "the agent cannot reach any other member";
  else if (members.suspected > 0) reason = pluralize(members.suspected, "suspect member");
  return { isMet: false, description: `not settled: ${reason}` };
}

/** Maximum number of names to list in a status line. */
const maxListedNames = 5;

/**
 * Checks that all members that respond to the view digest query have the same member list as the
 * local agent. The condition is unmet if no member responds.
 */
export async function checkMemberListsConverged(agent: RpcClient): Promise<WaitConditionState> {
  const members = await fetchGossipMembers(agent);
  const alive = getAliveMemberNames(members);
  const digests = await queryMemberListDigests(agent, { awaited: alive });
  if (digests.size === 0)
    return { isMet: false, description: "no member reported its member list" };
  const description = `member lists agree (${digests.size} of ${alive.length} responded)`;
  return findDisagreement(members, digests) ?? { isMet: true, description };
}

/**
 * Returns an unmet state that names the members whose digests differ from `members`, or undefined
 * if all agree.
 */
export function findDisagreement(
  members: readonly Member[],
  digests: ReadonlyMap<string, MemberListDigestResponse>,
) {
  const { present } = createMemberListDigest(members);
  const names = sortEntriesByKey(digests).flatMap(([name, digest]) =>
    digest.present === present ? [] : name,
  );
  if (names.length === 0) return undefined;
  const verb = names.length === 1 ? "disagrees" : "disagree";
  return {
    isMet: false,
    description: `${summarizeNames(names)} ${verb} with the agent's member list`,
  };
}

/** Formats names as `a, b and 3 more`. */
export function summarizeNames(names: readonly string[]): string {
  return formatTruncatedList(names.map(escapeControlsAndWhitespace), maxListedNames);
}
