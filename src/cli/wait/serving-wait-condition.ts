import { setTimeout as sleep } from "node:timers/promises";
import type { Member } from "../../base/cluster/member.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { pluralize } from "../../base/text/format-text.ts";
import type { Millis } from "../../base/units.ts";
import { BalancerAckTracker } from "../../rotation/cluster/balancer-acks.ts";
import type { MemberFilter } from "../../rpc/api.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { fetchGossipMembers } from "../rpc-requests.ts";
import { describeDepartedMembers } from "./departed-members.ts";
import { checkRotation, inspectBalancerHosts, type RotationState } from "./rotation-check.ts";
import { judgeMemberCount, type WaitCondition } from "./wait-conditions.ts";

/** A matching member, and what has been learnt about it so far. */
interface Candidate {
  readonly member: Member;
  readonly tracker: BalancerAckTracker;
  /** The result of its latest check, which may be from an earlier evaluation. */
  state: RotationState | undefined;
}

/** Each member takes a query, which the whole cluster rebroadcasts, so their rate is limited. */
const batchSize = 16;
const batchInterval: Millis = 250;

/** Creates a condition that is met when at least, or exactly, `expected` matching members are in rotation. */
export function createServingCondition(
  filter: MemberFilter,
  expected: number,
  exactly: boolean,
): WaitCondition {
  let candidates: readonly Candidate[] = [];
  const judgeCount = (count: number) =>
    judgeMemberCount(count, { ...filter, status: "serving" }, expected, exactly);
  return async (agent: RpcClient) => {
    const matching = await fetchGossipMembers(agent, filter);
    candidates = updateCandidates(candidates, matching);
    const isMissingMembers =
      matching.length < expected && (filter.name !== "" || matching.length === 0);
    const departed = isMissingMembers ? await describeDepartedMembers(agent, filter) : [];
    if (matching.length === 0)
      return { ...judgeCount(0), details: departed.length > 0 ? departed : ["no member matches"] };
    const hosts = await inspectBalancerHosts(agent);
    if (hosts.length === 0)
      return { isMet: false, description: "no member is running a load balancer" };
    const unchecked = [...candidates];
    const details: string[] = [];
    let serving = 0;
    let isCountExact = true;
    for (;;) {
      const checks = unchecked.splice(0, batchSize).map(async (candidate) => {
        const state = await checkRotation(agent, hosts, candidate.member, candidate.tracker);
        candidate.state = state;
        if (state.kind === "serving") serving += 1;
        else details.push(`${candidate.member.name}: ${state.reason}`);
        if (state.kind === "undecided") isCountExact = false;
      });
      await Promise.all(checks);
      const hasEnough = exactly ? serving > expected : serving >= expected;
      const hasTooFew = serving + unchecked.length < expected;
      if (unchecked.length === 0 || hasEnough || hasTooFew) break;
      await sleep(batchInterval);
    }
    details.sort(compareStrings).push(...departed);
    if (unchecked.length > 0)
      details.push(`${pluralize(unchecked.length, "more member")} not checked`);
    const { description, isMet } = judgeCount(serving);
    return {
      isMet: isMet && (isCountExact || !exactly),
      description: unchecked.length > 0 ? `at least ${description}` : description,
      details,
    };
  };
}

/** Puts the members that were in rotation last, because the others usually decide the result. */
function updateCandidates(
  previous: readonly Candidate[],
  matching: readonly Member[],
): readonly Candidate[] {
  const byName = new Map(previous.map((candidate) => [candidate.member.name, candidate]));
  const candidates = matching.map((member) => {
    const known = byName.get(member.name);
    const tracker = known?.tracker ?? new BalancerAckTracker(member.name, "serving");
    return { member, tracker, state: known?.state };
  });
  const rank = ({ state }: Candidate): number => Number(state?.kind === "serving");
  return candidates.sort((a, b) => rank(a) - rank(b));
}
