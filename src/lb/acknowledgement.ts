import { balancerTag } from "../base/member.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { DrainAnswer } from "./host.js";
import type { LbMember } from "./model.js";
import { parseDrainAnswers } from "./questions.js";

/**
 * The state that a node waits for all balancers to report: removed from rotation, or back in
 * rotation.
 */
export type Wanted = "out" | "serving";

type BalancerMember = Pick<LbMember, "name" | "tags">;

/** The most recent drain state that one balancer reported for the node. */
export interface Acknowledgement {
  readonly member: string;
  /** Name of the balancer, or an empty string if the member did not report a name. */
  readonly balancer: string;
  /** The reported state, or undefined if the balancer has not responded. */
  readonly state: DrainAnswer["state"] | undefined;
  /** Number of in-flight requests on the node. */
  readonly inUse: number;
  /** Whether the caller can stop waiting for this balancer. */
  readonly done: boolean;
}

/** The cluster operations that `waitForBalancerAcks` needs. */
export interface BalancerGroup {
  now(): Instant;
  pause(delay: Millis): Promise<void>;
  /** Returns the members that are currently alive and have the {@link balancerTag} tag. */
  balancers(): readonly BalancerMember[] | Promise<readonly BalancerMember[]>;
  /** Sends the query. Resolves when all awaited members have responded or the query times out. */
  ask(question: DrainQuestion, take: (answer: Answer) => void): Promise<void>;
}

type DrainQuestion = ReturnType<typeof drainQuestion>;

/** A query response. An ack has no payload. */
type Answer = { readonly from: string; readonly payload?: Uint8Array };

/**
 * Builds the drain query for `node`. It filters by tag, because a list of member names could exceed
 * the query size limit.
 */
function drainQuestion(node: string, awaited: readonly string[], timeout: Millis) {
  const filterTags = new Map([[balancerTag, "."]]);
  return { name: "lb-drained", payload: node, filterTags, timeout, awaited };
}

/**
 * Bounds of the interval between queries. The interval backs off, because every member rebroadcasts
 * each query.
 */
const shortestPause: Millis = 200;
const longestPause: Millis = seconds(1);

/** Maximum time to wait for the responses to one query. */
const answerTime: Millis = seconds(1);

/**
 * Time after which we stop waiting for a balancer that cannot reach the target state. This applies
 * if its proxy is unreachable (and so balances no traffic), or if it reports "out" while other
 * balancers serve the node (the node is probably in none of its pools).
 */
const patience: Millis = seconds(2);

/**
 * Polls all balancers until each reports the `target` state for `node`, or until `timeout` expires.
 * Calls `onChange` whenever the reported states change.
 *
 * Balancers that fail or leave during the wait are dropped, and balancers that join are included.
 */
export async function untilAcknowledged(
  node: string,
  wanted: Wanted,
  limit: Millis,
  group: BalancerGroup,
  onNews: (state: readonly Acknowledgement[]) => void = () => {},
): Promise<readonly Acknowledgement[]> {
  const begun = group.now();
  let members: AskedMembers = new Map();
  const pendingAt = (now: Instant): readonly string[] => {
    const missing = acknowledgements(members, wanted, now).filter(({ done }) => !done);
    return [...new Set(missing.map(({ member }) => member))];
  };
  let pause = shortestPause;
  let told = "[]";
  const tell = (): readonly Acknowledgement[] => {
    const state = acknowledgements(members, wanted, group.now());
    const text = JSON.stringify(state);
    if (text !== told) onNews(state);
    told = text;
    return state;
  };
  for (;;) {
    const asked = group.now();
    members = renewed(members, await group.balancers());
    const pending = pendingAt(asked);
    const left = begun + limit - asked;
    if (pending.length === 0 || left <= 0) return tell();
    const question = drainQuestion(node, pending, Math.min(answerTime, left));
    await group.ask(question, ({ from, payload }) => {
      if (payload === undefined) return;
      const member = members.get(from);
      const answers = parseDrainAnswers(payload).filter((answer) => answer.node === node);
      if (member && answers.length > 0) member.said = dated(answers, member.said, group.now());
      tell();
    });
    const now = group.now();
    if (pendingAt(now).length === 0) return tell();
    await group.pause(Math.max(0, Math.min(asked + pause, begun + limit) - now));
    pause = Math.min(longestPause, pause * 1.5);
  }
}

/**
 * The latest response of each balancer on a member, with the time at which it first reported that
 * state.
 */
type Said = ReadonlyMap<string, DrainAnswer & { readonly since: Instant }>;

/** The queried members, by name. `names` lists the balancers in the member's tag. */
type AskedMembers = Map<string, { readonly names: readonly string[]; said: Said }>;

function renewed(before: AskedMembers, present: readonly BalancerMember[]): AskedMembers {
  const members: AskedMembers = new Map();
  for (const { name, tags } of present) {
    const names = (tags.get(balancerTag) ?? "").split(",").filter((one) => one !== "");
    if (names.length > 0) members.set(name, { names, said: before.get(name)?.said ?? new Map() });
  }
  return members;
}

function dated(answers: readonly DrainAnswer[], before: Said, now: Instant): Said {
  const sinceOf = ({ balancer, state }: DrainAnswer): Instant => {
    const last = before.get(balancer);
    return last?.state === state ? last.since : now;
  };
  return new Map(answers.map((one) => [one.balancer, { ...one, since: sinceOf(one) }]));
}

function acknowledgements(members: AskedMembers, wanted: Wanted, now: Instant): Acknowledgement[] {
  const answers = [...members.values()].flatMap(({ said }) => [...said.values()]);
  const isServed = answers.some(({ state }) => state === "serving");
  return [...members].flatMap(([member, { names, said }]) => {
    // A script may respond under a name that is not in the tag. If any name does match, ignore the
    // balancers that the tag omits, because they balance no traffic.
    const isNamed = said.size === 0 || names.some((one) => said.has(one));
    return (isNamed ? names : [...said.keys()]).map((balancer) => {
      const { state, inUse = 0, since = now } = said.get(balancer) ?? {};
      const isExcused = state === "unknown" || (state === "out" && isServed);
      const done = state === wanted || (isExcused && now - since >= patience);
      return { member, balancer, state, inUse, done };
    });
  });
}
