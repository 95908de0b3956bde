import { sortedByKey } from "../base/compare-texts.js";
import { withPrefixAsync } from "../base/errors.js";
import { balancerTag, type Member } from "../base/member.js";
import { formatTruncatedList } from "../base/phrases.js";
import { type Millis, seconds } from "../base/units.js";
import { parseStatusResponses, type StatusResponse } from "../lb/questions.js";
import type { SelfInfo } from "../observe/member-info.js";
import type { DigestResponse } from "../observe/view/view-exchange.js";
import type { MemberFilter } from "../rpc/api.js";
import type { RpcClient } from "../rpc/client.js";
import { aliveNames, askPeers, membersOf } from "./asking.js";
import { askDigests, viewOf } from "./members/agreement.js";
import { memberChanges } from "./members/changes.js";
import { escapeControls, escapeField } from "./output.js";

/**
 * A condition for `gossipd wait`. Each call evaluates it once, and rejects with `OperatorError` if
 * it cannot be evaluated.
 */
export type Condition = (agent: RpcClient) => Promise<ConditionState>;

export interface ConditionState {
  readonly holds: boolean;
  /** Short description of the current state, such as `3 of 5 members are alive`. */
  readonly words: string;
}

/** Creates a condition that is met when at least, or exactly, `expected` members match `filter`. */
export function enoughMembers(filter: MemberFilter, wanted: number, exactly: boolean): Condition {
  return async (agent) => {
    const { length } = await membersOf(agent, filter);
    const holds = exactly ? length === wanted : length >= wanted;
    const { name, status, tags } = filter;
    const parts = [...tags].map(([key, pattern]) => `tag ${key}=${pattern}`);
    if (name !== "") parts.unshift(`name ${name}`);
    const of = holds && !exactly ? "" : ` of ${wanted}`;
    const noun = wanted === 1 || (of === "" && length === 1) ? "member" : "members";
    const filtered = parts.length === 0 ? "" : ` with ${parts.join(", ")}`;
    return { holds, words: escapeControls(`${length}${of} ${noun} ${status}${filtered}`) };
  };
}

/**
 * How long the member list must stay unchanged if the agent cannot report whether it has settled.
 */
const stillTime: Millis = seconds(2);

/**
 * Creates a condition that is met when the agent has joined and membership is stable. A gossipd
 * agent reports this itself (see {@link SelfInfo.settled}). A Serf agent counts as settled once its
 * member list has not changed for two seconds.
 */
export function hasSettled(now: () => number): Condition {
  let knowsItself = true;
  let before: readonly Member[] | undefined;
  let changedAt = 0;
  return async (agent) => {
    if (knowsItself) {
      const self = await withPrefixAsync("Error querying agent", () =>
        agent.askIfSupported("self", {}),
      );
      if (self !== undefined) return settledStateOf(self);
      knowsItself = false;
    }
    const members = await membersOf(agent);
    if (before === undefined || memberChanges(before, members).length > 0) changedAt = now();
    before = members;
    const holds = now() - changedAt >= stillTime;
    return { holds, words: holds ? "settled" : "not settled: the members have just changed" };
  };
}

function settledStateOf({ isolated, joined, members, settled }: SelfInfo): ConditionState {
  if (settled) return { holds: true, words: "settled" };
  let why = "the members have just changed";
  if (!joined) why = "it has not joined yet";
  else if (isolated) why = "it hears nobody";
  else if (members.suspected > 0) why = `${members.suspected} suspected`;
  return { holds: false, words: `not settled: ${why}` };
}

/** Maximum number of names to list in a status line. */
const maxNamed = 5;

/** Checks that every member that supports digests has the same view of membership as the agent. */
export async function allAgree(agent: RpcClient): Promise<ConditionState> {
  const members = await membersOf(agent);
  const alive = aliveNames(members);
  const digests = await askDigests(agent, { awaited: alive });
  if (digests.size === 0) return { holds: false, words: "nobody tells what members it sees" };
  const words = `${digests.size} of ${alive.length} told what they see, and agree`;
  return disagreement(members, digests) ?? { holds: true, words };
}

/**
 * Returns an unmet state that names the members whose digests differ from `members`, or undefined
 * if all agree.
 */
function disagreement(members: readonly Member[], digests: ReadonlyMap<string, DigestResponse>) {
  const { present } = viewOf(members);
  const names = sortedByKey(digests).flatMap(([name, one]) =>
    one.present === present ? [] : name,
  );
  if (names.length === 0) return undefined;
  const verb = names.length === 1 ? "sees" : "see";
  return { holds: false, words: `${firstNames(names)} ${verb} other members than the agent` };
}

/** Formats names as `a, b and 3 more`. */
function firstNames(names: readonly string[]): string {
  return formatTruncatedList(names.map(escapeField), maxNamed);
}

/**
 * Checks that every balancer has applied its desired state and has the same view of membership as
 * the agent. The view cannot be verified for a balancer that runs next to a Serf agent.
 */
export async function balancersApplied(agent: RpcClient): Promise<ConditionState> {
  const members = await membersOf(agent);
  const asked = aliveNames(members.filter(({ tags }) => tags.has(balancerTag)));
  if (asked.length === 0) return { holds: false, words: "no member has a load balancer" };
  const whom = { filterTags: new Map([[balancerTag, "."]]), awaited: asked };
  const differing = disagreement(members, await askDigests(agent, whom));
  if (differing !== undefined) return differing;
  const answers = await askPeers(agent, { name: "lb-status", ...whom });
  const silent = asked.filter((name) => !answers.has(name));
  if (silent.length > 0) {
    return { holds: false, words: `no answer from the load balancers on ${firstNames(silent)}` };
  }
  const balancers = [...answers].flatMap(([member, payload]) =>
    parseStatusResponses(payload).map((answer) => ({ member, answer })),
  );
  const waiting = balancers.flatMap(({ member, answer }) => {
    const why = whyNotApplied(answer);
    return why === undefined ? [] : `${answer.balancer} on ${member}: ${why}`;
  });
  if (waiting.length > 0)
    return { holds: false, words: escapeControls(formatTruncatedList(waiting, 1)) };
  const noun = balancers.length === 1 ? "load balancer has" : "load balancers have";
  return { holds: balancers.length > 0, words: `${balancers.length} ${noun} applied it` };
}

/** Returns why a balancer is not in sync, or undefined if it is. */
function whyNotApplied({
  applied,
  holds,
  ok,
  reason,
  version,
}: StatusResponse): string | undefined {
  if (!ok) return reason ?? "failed";
  if (holds > 0) return `${holds} held`;
  if (version === null) return "it does not know the members yet";
  return holds === 0 && applied === version ? undefined : "not applied yet";
}
