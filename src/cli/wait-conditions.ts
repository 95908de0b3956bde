import { formatAddress } from "../base/address.js";
import { compareTexts } from "../base/compare-texts.js";
import { balancerTag } from "../base/member-state.js";
import { firstOf } from "../base/phrases.js";
import { type Millis, seconds } from "../base/units.js";
import { parseStatusAnswers, type StatusAnswer } from "../lb/questions.js";
import type { SelfInfo } from "../observe/member-info.js";
import { ViewDigest } from "../observe/view/view-digest.js";
import { encodeQuestion, parseDigestAnswer, viewQuery } from "../observe/view/view-exchange.js";
import type { MemberFilter, RpcMember } from "../rpc/api.js";
import { type RpcClient, UnknownTopicError } from "../rpc/client.js";
import { memberChanges } from "./members/changes.js";
import { escapeControls, escapeWord } from "./output.js";
import { introduce } from "./rpc-options.js";
import { askPeers } from "./view/ask-peers.js";

/** Something that a script waits for. */
export interface Condition {
  /** Looks once. Rejects with OperatorError if that is not possible, now or for good. */
  look(agent: RpcClient): Promise<ConditionState>;
}

export interface ConditionState {
  readonly holds: boolean;
  /** How things are, in a few words: `3 of 5 members are alive`. */
  readonly words: string;
}

/** As many members as are wanted match. */
export class MembersCondition implements Condition {
  readonly #filter: MemberFilter;
  readonly #wanted: number;
  readonly #exactly: boolean;

  constructor(filter: MemberFilter, wanted: number, exactly: boolean) {
    this.#filter = filter;
    this.#wanted = wanted;
    this.#exactly = exactly;
  }

  async look(agent: RpcClient): Promise<ConditionState> {
    const found = await introduce("Error retrieving members", () =>
      agent.membersFiltered(this.#filter),
    );
    const { length } = found;
    const holds = this.#exactly ? length === this.#wanted : length >= this.#wanted;
    const { name, status, tags } = this.#filter;
    const parts = [...tags].map(([key, pattern]) => `tag ${key}=${pattern}`);
    if (name !== "") parts.unshift(`name ${name}`);
    const of = holds && !this.#exactly ? "" : ` of ${this.#wanted}`;
    const noun = this.#wanted === 1 || (of === "" && length === 1) ? "member" : "members";
    const with_ = parts.length === 0 ? "" : ` with ${parts.join(", ")}`;
    return { holds, words: escapeControls(`${length}${of} ${noun} ${status}${with_}`) };
  }
}

/** How long the members have to stand still where the agent does not tell by itself. */
const stillTime: Millis = seconds(2);

/**
 * The agent has found its cluster and nothing moves: it says so itself (see {@link SelfInfo.settled}); of
 * an agent of Serf it is taken from its list, which has stood still for two seconds then.
 */
export class SettledCondition implements Condition {
  readonly #now: () => number;
  #knowsItself = true;
  #members: readonly RpcMember[] | undefined;
  #since = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  async look(agent: RpcClient): Promise<ConditionState> {
    if (this.#knowsItself) {
      try {
        return findingOf(await introduce("Error querying agent", () => ask(agent)));
      } catch (thrown) {
        if (!(thrown instanceof Error && thrown.cause instanceof UnknownTopicError)) throw thrown;
        this.#knowsItself = false;
      }
    }
    return await this.#watch(agent);
  }

  async #watch(agent: RpcClient): Promise<ConditionState> {
    const members = await introduce("Error retrieving members", () => agent.members());
    if (this.#members === undefined || memberChanges(this.#members, members).length > 0) {
      this.#since = this.#now();
    }
    this.#members = members;
    const holds = this.#now() - this.#since >= stillTime;
    return { holds, words: holds ? "settled" : "not settled: the members have just changed" };
  }
}

function ask(agent: RpcClient): Promise<SelfInfo> {
  return agent.ask("self", {});
}

function findingOf({ isolated, joined, members, settled }: SelfInfo): ConditionState {
  if (settled) return { holds: true, words: "settled" };
  let why = "the members have just changed";
  if (!joined) why = "it has not joined yet";
  else if (isolated) why = "it hears nobody";
  else if (members.suspected > 0) why = `${members.suspected} suspected`;
  return { holds: false, words: `not settled: ${why}` };
}

/** Names in one line. */
const maxNamed = 5;

/** All members that can tell see the same members present as the agent. */
export class AgreeCondition implements Condition {
  async look(agent: RpcClient): Promise<ConditionState> {
    const members = await introduce("Error retrieving members", () => agent.members());
    const alive = members.filter(({ status }) => status === "alive").map(({ name }) => name);
    const { answered, differing } = await differingFrom(agent, members, alive);
    if (differing.length > 0) {
      return { holds: false, words: differingWords(differing) };
    }
    if (answered === 0) return { holds: false, words: "nobody tells what members it sees" };
    return { holds: true, words: `${answered} of ${alive.length} told what they see, and agree` };
  }
}

/** Who of `asked` sees other members present than the agent; agents of Serf do not tell. */
async function differingFrom(
  agent: RpcClient,
  members: readonly RpcMember[],
  asked: readonly string[],
  tags: ReadonlyMap<string, string> = new Map(),
): Promise<{ readonly answered: number; readonly differing: readonly string[] }> {
  const { present } = new ViewDigest(
    members.map(({ name, addr, port, status, tags }) => {
      return { name, address: formatAddress({ ip: addr, port }), status, tags };
    }),
  );
  const payload = encodeQuestion({ ask: "digest" });
  const answers = await askPeers(agent, {
    name: viewQuery,
    payload,
    filterTags: tags,
    awaited: asked,
  });
  const told = [...answers].flatMap(([name, bytes]) => {
    const answer = parseDigestAnswer(new TextDecoder().decode(bytes));
    return answer === undefined ? [] : [{ name, present: answer.present }];
  });
  const differing = told.filter((one) => one.present !== present).map(({ name }) => name);
  return { answered: told.length, differing: differing.sort(compareTexts) };
}

function differingWords(names: readonly string[]): string {
  return `${listed(names)} ${names.length === 1 ? "sees" : "see"} other members than the agent`;
}

/** `a, b and 3 more`. */
function listed(names: readonly string[]): string {
  return firstOf(names.map(escapeWord), maxNamed);
}

const anyBalancer = new Map([[balancerTag, "."]]);

/**
 * All balancers of the cluster serve what they want, and want what the agent sees: their members see the
 * same as it. Of a balancer beside an agent of Serf the latter cannot be told.
 */
export class LbCondition implements Condition {
  async look(agent: RpcClient): Promise<ConditionState> {
    const members = await introduce("Error retrieving members", () => agent.members());
    const asked = members
      .filter(({ status, tags }) => status === "alive" && tags.has(balancerTag))
      .map(({ name }) => name);
    if (asked.length === 0) return { holds: false, words: "no member has a load balancer" };
    const { differing } = await differingFrom(agent, members, asked, anyBalancer);
    if (differing.length > 0) {
      return { holds: false, words: differingWords(differing) };
    }
    const answers = await askPeers(agent, {
      name: "lb-status",
      filterTags: anyBalancer,
      awaited: asked,
    });
    const silent = asked.filter((name) => !answers.has(name));
    if (silent.length > 0) {
      return { holds: false, words: `no answer from the load balancers on ${listed(silent)}` };
    }
    const balancers = [...answers].flatMap(([member, payload]) =>
      parseStatusAnswers(payload).map((answer) => ({ member, answer })),
    );
    const waiting = balancers.filter(({ answer }) => !isApplied(answer));
    const [first] = waiting;
    if (first !== undefined) {
      const words = `${first.answer.balancer} on ${first.member}: ${reasonOf(first.answer)}`;
      const more = waiting.length === 1 ? "" : ` and ${waiting.length - 1} more`;
      return { holds: false, words: escapeControls(words + more) };
    }
    const noun = balancers.length === 1 ? "load balancer has" : "load balancers have";
    return { holds: balancers.length > 0, words: `${balancers.length} ${noun} applied it` };
  }
}

function isApplied({ applied, holds, ok, version }: StatusAnswer): boolean {
  return ok && holds === 0 && version !== null && applied === version;
}

function reasonOf({ holds, ok, reason, version }: StatusAnswer): string {
  if (!ok) return reason ?? "failed";
  if (holds > 0) return `${holds} held`;
  return version === null ? "it does not know the members yet" : "not applied yet";
}
