import { formatAddress } from "../base/address.js";
import { type Instant, type Millis, minutes, seconds } from "../base/units.js";
import type { NamePoll } from "./name-poll.js";
import {
  type Claimants,
  countVotes,
  judgeVotes,
  majorityOf,
  type Opinion,
  type VoteVerdict,
  winsTie,
} from "./name-poll.js";
import type { SerfParts } from "./parts.js";
import type { KnownRival } from "./rivals.js";

type Needs = SerfParts & { readonly namePoll: NamePoll };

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
  /** Nobody answers at the other address any more: the name is ours alone. */
  readonly won: (now: Instant) => void;
  isSecondVote: boolean;
}

/**
 * Two members answer by our name, and we are one of them: the members vote on who is the right one. The loser
 * ends itself.
 */
export class NameContest {
  readonly #parts: Needs;
  #contest: Contest | undefined;

  constructor(parts: Needs) {
    this.#parts = parts;
  }

  /** True while members vote; a rival that is met meanwhile waits. */
  get isOpen(): boolean {
    return this.#contest !== undefined;
  }

  /** `won` is called if the rival falls silent, now or later: then the name may have to be taken back. */
  open(now: Instant, rival: KnownRival, won: (now: Instant) => void): void {
    const { config, counters, log, swim } = this.#parts;
    const { address } = rival.latest;
    counters.conflicts += 1;
    rival.quietUntil = now + quietTime;
    rival.silentAt = undefined;
    const own = swim.ownName.address;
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
    this.#parts.namePoll.start(now, (then, opinions) => this.#handleVotes(then, contest, opinions));
  }

  #handleVotes(now: Instant, contest: Contest, opinions: readonly Opinion[]): void {
    const { claimants, rival } = contest;
    const { log } = this.#parts;
    const votes = countVotes(opinions, claimants);
    const verdict = this.#breakTie(contest, judgeVotes(votes, rival.younger));
    const count = `[${votes.ours} / ${votes.responses}]`;
    log.debug({ ...votes, needed: majorityOf(votes.responses), verdict }, "votes on our name");
    switch (verdict) {
      case "stay":
        log.info({}, `majority in name conflict resolution ${count}`);
        this.#contest = undefined;
        this.#tell(now, contest, votes.theirs);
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

  #breakTie({ claimants, isSecondVote }: Contest, verdict: VoteVerdict): VoteVerdict {
    if (verdict !== "tie" || !isSecondVote) return verdict;
    return winsTie(claimants) ? "stay" : "stop";
  }

  #lose({ claimants }: Contest, count: string): void {
    const { config, log, staying, stop } = this.#parts;
    this.#contest = undefined;
    if (!staying()) return;
    log.warn({}, `minority in name conflict resolution, quitting ${count}`);
    const theirs = formatAddress(claimants.theirs);
    stop(
      `the name '${config.name}' is in use by another node at ${theirs}, which the others hold for the right one ${count}`,
    );
  }

  /** Goes on with `run` if the rival still answers after `wait`. */
  #later(now: Instant, wait: Millis, contest: Contest, run: (now: Instant) => void): void {
    const { swim, timers } = this.#parts;
    timers.at(now + wait, (then) => {
      swim.ownName.ask(then, contest.claimants.theirs, this.#patience, (end, answered) => {
        if (answered) {
          run(end);
          return;
        }
        this.#contest = undefined;
        contest.won(end);
      });
    });
  }

  /**
   * Who lost may not have heard of us: those who believe it pass nothing on that we say. That it is of our
   * group is known from the members that hold our name there.
   */
  #tell(now: Instant, { claimants }: Contest, believers: number): void {
    const { staying, swim } = this.#parts;
    if (believers > 0 && staying()) swim.exchange(now, claimants.theirs);
  }

  /** Some may have believed the one that lost: they are told when it is gone. */
  #watch(now: Instant, contest: Contest, left: number): void {
    if (left === 0) return;
    const { staying, swim, timers } = this.#parts;
    timers.at(now + watchInterval, (then) => {
      if (!staying() || this.#contest !== undefined) return;
      swim.ownName.ask(then, contest.claimants.theirs, this.#patience, (end, answered) => {
        if (answered) this.#watch(end, contest, left - 1);
        else contest.won(end);
      });
    });
  }

  get #patience(): Millis {
    return this.#parts.config.timing.gossipInterval;
  }
}
