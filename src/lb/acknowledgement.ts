import { balancerTag } from "../base/member.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { DrainAnswer } from "./host.js";
import type { LbMember } from "./model.js";
import { parseDrainAnswers } from "./questions.js";

/** What a node waits for: that it gets no requests any more, or that it gets some again. */
export type Wanted = "out" | "serving";

type BalancerMember = Pick<LbMember, "name" | "tags">;

/** One balancer and what it said last of the node. */
export interface Acknowledgement {
  readonly member: string;
  /** Its name; empty if the member did not tell one. */
  readonly balancer: string;
  /** undefined: it has not answered. */
  readonly state: DrainAnswer["state"] | undefined;
  /** Requests under way on the node. */
  readonly inUse: number;
  /** It need not be waited for any more. */
  readonly done: boolean;
}

/** The cluster as the asking member sees it. */
export interface BalancerGroup {
  now(): Instant;
  /** Resolves after `delay`. */
  pause(delay: Millis): Promise<void>;
  /** Members that are alive and have the tag {@link balancerTag}, now. */
  balancers(): readonly BalancerMember[] | Promise<readonly BalancerMember[]>;
  /** Sends the query. Resolves when all that it awaits have answered, or after its time. */
  ask(question: DrainQuestion, take: (answer: Answer) => void): Promise<void>;
}

type DrainQuestion = ReturnType<typeof drainQuestion>;

/** A member that only confirms the query sends no payload. */
type Answer = { readonly from: string; readonly payload?: Uint8Array };

/** Asks all balancers about `node`. The query names none of them: that could be too long. */
function drainQuestion(node: string, awaited: readonly string[], timeout: Millis) {
  const filterTags = new Map([[balancerTag, "."]]);
  return { name: "lb-drained", payload: node, filterTags, timeout, awaited };
}

/** Between two queries; longer each time, since all members pass each of them on. */
const shortestPause: Millis = 200;
const longestPause: Millis = seconds(1);

/** How long answers to one query are waited for. */
const answerTime: Millis = seconds(1);

/**
 * How long a balancer may say what it need not: that its proxy cannot be asked, which does no balancing
 * then either; or, when others serve the node again, that it does not, since it never does.
 */
const patience: Millis = seconds(2);

/**
 * Asks all balancers again and again until each of them has said what is wanted of `node`, at most for
 * `limit`. `onNews` is called whenever something is known that was not before.
 *
 * Balancers that fail or leave meanwhile are waited for no longer, those that come are asked as well.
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

/** What each balancer of a member said in its last answer, and since when it says that. */
type Said = ReadonlyMap<string, DrainAnswer & { readonly since: Instant }>;

/** By name; `names` are the balancers in the member's tag. */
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
    // A script need not know how the tag calls it; what the tag leaves out does no balancing.
    const isNamed = said.size === 0 || names.some((one) => said.has(one));
    return (isNamed ? names : [...said.keys()]).map((balancer) => {
      const { state, inUse = 0, since = now } = said.get(balancer) ?? {};
      const isExcused = state === "unknown" || (state === "out" && isServed);
      const done = state === wanted || (isExcused && now - since >= patience);
      return { member, balancer, state, inUse, done };
    });
  });
}
