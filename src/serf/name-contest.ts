import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { asFault } from "../base/errors.js";
import type { Log } from "../base/log.js";
import { type Bytes, type Instant, type Millis, minutes, seconds } from "../base/units.js";
import { DecodeError, tryDecode } from "../wire/errors.js";
import { decodeSerfMessage } from "../wire/serf-codec.js";
import { encodeText } from "../wire/text.js";
import type { SerfContext } from "./context.js";
import { plainQuestion, type RunningQuery } from "./queries.js";
import type { KnownRival } from "./rivals.js";

/** Where one member believes us to be; undefined if it does not know us. */
export interface Opinion {
  readonly from: string;
  readonly address: Address | undefined;
}

/** The two that answer by one name. */
interface Claimants {
  readonly ours: Address;
  readonly theirs: Address;
}

interface Votes {
  /** All that answered, also members that know nothing. */
  readonly responses: number;
  readonly ours: number;
  readonly theirs: number;
}

/** `tie`: neither has more votes than the other, and we did not join the other's group. */
type VoteVerdict = "stay" | "stop" | "tie";

/** A rival that stays is told of again after this. */
const quietTime: Millis = minutes(1);

/** How often, and how many times, we look whether a rival that lost is gone. */
const watchInterval: Millis = seconds(3);
const maxWatches = 10;

/** Before a tie is final: one of the two may be about to end. */
const tieBreak: Millis = seconds(5);

interface Contest {
  readonly rival: KnownRival;
  readonly claimants: Claimants;
  /** No member answers at the other address any more: the name is ours alone. */
  readonly won: (now: Instant) => void;
  isSecondVote: boolean;
}

/**
 * Two members answer by our name, and we are one of them: the members vote on which is the right one. The loser
 * ends itself.
 */
export class NameContest {
  readonly #ctx: SerfContext;
  #contest: Contest | undefined;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
  }

  /** True while members vote; a rival that is met meanwhile waits. */
  get isOpen(): boolean {
    return this.#contest !== undefined;
  }

  /** `won` is called if the rival falls silent, now or later: then the name may have to be taken back. */
  open(now: Instant, rival: KnownRival, won: (now: Instant) => void): void {
    const { config, counters, log, swim } = this.#ctx;
    const { address } = rival.latest;
    counters.conflicts += 1;
    rival.quietUntil = now + quietTime;
    rival.silentAt = undefined;
    const own = swim.local.address;
    const [ours, theirs] = [own, address].map(formatAddress);
    const enabled = config.nameResolution;
    log.error(
      { ours, theirs },
      `Node name conflicts with another node: '${config.name}' is used at ${ours} and at ${theirs}. ` +
        `Names must be unique! (Resolution enabled: ${enabled})`,
    );
    if (!enabled) return;
    const claimants = { ours: own, theirs: address };
    this.#vote(now, { rival, claimants, won, isSecondVote: false });
  }

  #vote(now: Instant, contest: Contest): void {
    this.#contest = contest;
    pollMembers(this.#ctx, now, (then, opinions) => this.#handleVotes(then, contest, opinions));
  }

  #handleVotes(now: Instant, contest: Contest, opinions: readonly Opinion[]): void {
    const { claimants, rival } = contest;
    const { log, staying, swim } = this.#ctx;
    const votes = countVotes(opinions, claimants);
    let verdict = judgeVotes(votes, rival.younger);
    if (verdict === "tie" && contest.isSecondVote) verdict = winsTie(claimants) ? "stay" : "stop";
    const count = `[${votes.ours} / ${votes.responses}]`;
    log.debug({ ...votes, needed: majorityOf(votes.responses), verdict }, "votes on our name");
    switch (verdict) {
      case "stay":
        log.info({}, `majority in name conflict resolution ${count}`);
        this.#contest = undefined;
        // The loser may not have heard of us: members that believe it pass nothing on that we say.
        // Their votes show that it is of our group.
        if (votes.theirs > 0 && staying()) swim.exchange(now, claimants.theirs);
        this.#watch(now, contest, maxWatches);
        return;
      case "tie":
        contest.isSecondVote = true;
        this.#later(now, tieBreak, contest, (then) => this.#vote(then, contest));
        return;
      case "stop":
        // An agent that was about to end anyway is no rival.
        this.#later(now, 0, contest, () => this.#lose(contest, count));
    }
  }

  #lose({ claimants }: Contest, count: string): void {
    const { config, log, own, staying } = this.#ctx;
    this.#contest = undefined;
    if (!staying()) return;
    log.warn({}, `minority in name conflict resolution, quitting ${count}`);
    const theirs = formatAddress(claimants.theirs);
    const reason = `the name '${config.name}' is in use by another node at ${theirs}, which the others hold for the right one ${count}`;
    own.stopped = true;
    own.outbox.push({ kind: "stop", reason });
  }

  /** Goes on with `run` if the rival still answers after `wait`. */
  #later(now: Instant, wait: Millis, contest: Contest, run: (now: Instant) => void): void {
    const { swim, timers } = this.#ctx;
    timers.at(now + wait, (then) => {
      swim.asking.ask(then, swim.local.name, contest.claimants.theirs, (end, answered) => {
        if (answered) run(end);
        else {
          this.#contest = undefined;
          contest.won(end);
        }
      });
    });
  }

  /** Some may have believed the one that lost: they are told when it is gone. */
  #watch(now: Instant, contest: Contest, left: number): void {
    if (left === 0) return;
    const { staying, swim, timers } = this.#ctx;
    timers.at(now + watchInterval, (then) => {
      if (!staying() || this.#contest !== undefined) return;
      swim.asking.ask(then, swim.local.name, contest.claimants.theirs, (end, answered) => {
        if (answered) this.#watch(end, contest, left - 1);
        else contest.won(end);
      });
    });
  }
}

/**
 * Asks all members where they believe us to be; a member with our name does not answer.
 *
 * `done` is called once: at the deadline of a query, or when `each`, which sees every answer and how
 * many have come, ended it.
 */
export function pollMembers(
  ctx: SerfContext,
  now: Instant,
  done: (now: Instant, opinions: readonly Opinion[]) => void,
  each: (now: Instant, opinion: Opinion, running: RunningQuery, count: number) => void = () => {},
): void {
  const { config, log, queries } = ctx;
  /** One for each member that may answer; {@link Queries} sees to that. */
  const opinions: Opinion[] = [];
  const question = plainQuestion("_serf_conflict", encodeText(config.name));
  try {
    const running = queries.start(now, question, {
      handleResponse: (then, from, payload) => {
        const opinion = opinionIn(log, from, payload);
        if (opinion === undefined) return;
        opinions.push(opinion);
        each(then, opinion, running, opinions.length);
      },
      handleDone: (then) => done(then, opinions),
    });
  } catch (thrown) {
    log.error({ reason: asFault(thrown).message }, "members cannot be asked where they hold us");
    done(now, []);
  }
}

function opinionIn(log: Log, from: string, payload: Bytes): Opinion | undefined {
  const answer = tryDecode(decodeSerfMessage, payload);
  if (answer instanceof DecodeError) {
    log.error({ from, reason: answer.message }, "undecodable answer to a conflict query");
    return undefined;
  }
  if (answer.kind !== "conflict-response") return undefined;
  const { member } = answer;
  return { from, address: member && { ip: member.ip, port: member.port } };
}

export function countVotes(opinions: readonly Opinion[], { ours, theirs }: Claimants): Votes {
  const votesFor = (claimant: Address): number =>
    opinions.filter(({ address }) => address !== undefined && sameAddress(address, claimant))
      .length;
  return { responses: opinions.length, ours: votesFor(ours), theirs: votesFor(theirs) };
}

/**
 * Whether we keep a name that another one answers by as well: with the majority of all answers. Without any
 * answer both of Serf's claimants end; here only the `younger` does, the one that met the other by joining
 * its group: a member that takes a name cannot end the one that had it.
 */
export function judgeVotes({ ours, responses, theirs }: Votes, younger: boolean): VoteVerdict {
  if (ours >= majorityOf(responses)) return "stay";
  if (younger) return "stop";
  if (responses === 0) return "stay";
  return ours === theirs ? "tie" : "stop";
}

function majorityOf(responses: number): number {
  return Math.floor(responses / 2) + 1;
}

/** True if we stay when the tie does not go away; any rule would do that both claimants apply alike. */
export function winsTie({ ours, theirs }: Claimants): boolean {
  return formatAddress(ours) <= formatAddress(theirs);
}
