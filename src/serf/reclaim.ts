import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { Rival } from "../swim/host.js";
import type { FormerPlace } from "../swim/local-member.js";
import { isGone } from "../swim/member.js";
import type { SerfContext } from "./context.js";
import { NameContest, type Opinion, pollMembers } from "./name-contest.js";
import { isWorthAsking, type KnownRival, Rivals } from "./rivals.js";

/** Waits before the members are asked (again) where they hold us, in gossip intervals. */
const pollRounds = [2, 2, 10, 25, 50] as const;

/**
 * How long after the first member that holds us elsewhere others may say so too, in gossip intervals;
 * times the logarithm of the group, as for all that is gossiped.
 */
const holdoutRounds = 3;

/** Between two attempts to get our name back from one address. */
const pause: Millis = seconds(5);

/** Different addresses that are asked for us before members are told that we left them. */
const maxAddressesAsked = 3;

/** Members that are asked in full what they hold, when it was not enough to tell them. */
const maxExchanges = 3;

/** After how many gossip intervals a claim of ours is gossiped no more. */
const fadeRounds = 4;

/** Time for both copies of a leave to arrive, in gossip intervals. */
const arrivalRounds = 2;

/** So long at most Serf's agent collects changes of members before it tells its handlers. */
const serfCoalescence: Millis = seconds(3);

/** One attempt to get our name back. */
interface Attempt {
  readonly rival: KnownRival;
  polls: number;
}

/** A member that holds us at `address`, which is not ours. */
interface Holdout {
  readonly from: string;
  readonly address: Address;
}

/**
 * Gets our name back when we have returned at another address than the one the group holds.
 *
 * The push/pull of a join tells us so. Then the old address is asked by name; if there is an answer, two
 * members use one name, which is {@link NameContest}'s. If not, our claim goes out straight and under a
 * higher incarnation. Members that run gossipd have asked the old address as well and believe it.
 *
 * memberlist believes it only of a member that has left; Serf holds a name for as long as it remembers
 * the failed member, 48 s and more. We find such members by Serf's own query for name conflicts, to which
 * every member answers where it believes us to be. Those that name another address are told that we
 * have left it, and shortly after that we are here.
 */
export class Reclaim {
  readonly #ctx: SerfContext;
  readonly #rivals = new Rivals();
  readonly #nameContest: NameContest;
  #attempt: Attempt | undefined;
  /** When those that we left are told of us next, or were last. */
  #announcedAt: Instant = Number.NEGATIVE_INFINITY;
  /** When we last claimed to be here: that is on its way for a while. */
  #claimedAt: Instant = Number.NEGATIVE_INFINITY;
  /** The incarnation in which members were last told that we left. */
  #released: number | undefined;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
    this.#nameContest = new NameContest(ctx);
  }

  /** We are held or claimed to be elsewhere. */
  handleRival(now: Instant, rival: Rival): void {
    const { staying, swim, timers } = this.#ctx;
    if (!staying()) return;
    // A member that treats us as left believes us anywhere: we only tell all soon, unless we said that we left.
    if (rival.state === "left") {
      if (now >= swim.self.hiddenUntil) this.#announceSoon(now);
      return;
    }
    const { metOthersAt } = this.#ctx.memberEvents;
    const known = this.#rivals.note(now, rival, this.#released, metOthersAt);
    if (this.#attempt !== undefined || this.#nameContest.isOpen) return;
    if (!isWorthAsking(now, known, swim.local.incarnation)) return;
    const attempt = { rival: known, polls: 0 };
    this.#attempt = attempt;
    // When the members that the same push/pull tells of are known.
    timers.at(now, (then) => this.#ask(then, attempt));
  }

  /** Once a round: one push/pull may say it as often as it names members, and each costs a packet to all. */
  #announceSoon(now: Instant): void {
    const { rounds, swim, timers } = this.#ctx;
    if (now < this.#announcedAt) return;
    const soon = Math.max(now, this.#announcedAt + rounds(1));
    this.#announcedAt = soon;
    timers.at(soon, () => swim.self.announce());
  }

  /** Members that run gossipd begin to ask when they hear of us first: the sooner all do, the better. */
  #ask(now: Instant, attempt: Attempt): void {
    const { log, rounds, swim, timers } = this.#ctx;
    const { address, source } = attempt.rival.latest;
    log.info({}, `We are held at ${formatAddress(address)}, which is asked for us`);
    if (source !== "gossip") {
      swim.self.announce();
      timers.at(now + rounds(0.5), () => swim.self.announce());
    }
    swim.asking.ask(now, swim.local.name, address, (then, answered) => {
      if (answered) this.#contest(then, attempt.rival);
      else this.#takeBack(then, attempt);
    });
  }

  /** Both of us are there: the members vote on which one stays. */
  #contest(now: Instant, rival: KnownRival): void {
    this.#attempt = undefined;
    this.#nameContest.open(now, rival, (then) => {
      if (this.#attempt !== undefined) return;
      this.#attempt = { rival, polls: 0 };
      this.#takeBack(then, this.#attempt);
    });
  }

  #takeBack(now: Instant, attempt: Attempt): void {
    const { log, staying, swim } = this.#ctx;
    if (!staying()) return;
    const { rival } = attempt;
    rival.silentAt = now;
    swim.self.reassert(this.#rivals.held);
    swim.self.announce();
    this.#claimedAt = now;
    const { incarnation } = swim.local;
    log.info({ incarnation }, `Nobody answers for us at ${formatAddress(rival.latest.address)}`);
    this.#pollLater(now, attempt);
  }

  #pollLater(now: Instant, attempt: Attempt): void {
    const { log, rounds, staying, timers } = this.#ctx;
    const wait = pollRounds[attempt.polls];
    if (wait === undefined) {
      log.warn({}, "some members still hold us at another address or do not answer");
      this.#end(now, attempt);
      return;
    }
    attempt.polls += 1;
    timers.at(now + rounds(wait), (then) => {
      if (staying()) this.#poll(then, attempt);
      else this.#end(then, attempt);
    });
  }

  #poll(now: Instant, attempt: Attempt): void {
    const { rounds, swim, timers } = this.#ctx;
    let found = false;
    pollMembers(
      this.#ctx,
      now,
      (then, opinions) => this.#handleOpinions(then, attempt, opinions),
      (then, opinion, running, count) => {
        if (count >= swim.members.here - 1) running.end(then);
        if (found || opinion.address === undefined) return;
        if (sameAddress(opinion.address, swim.local.address)) return;
        found = true;
        const wait = holdoutRounds * Math.ceil(Math.log10(swim.members.here + 1));
        timers.at(then + rounds(wait), (later) => running.end(later));
      },
    );
  }

  #handleOpinions(now: Instant, attempt: Attempt, opinions: readonly Opinion[]): void {
    const { log, swim } = this.#ctx;
    const holdouts = opinions.flatMap(({ address, from }) =>
      address === undefined || sameAddress(address, swim.local.address) ? [] : [{ from, address }],
    );
    const strangers = opinions.filter(({ address }) => address === undefined);
    swim.self.announceTo(strangers.map(({ from }) => from));
    const [first] = holdouts;
    if (first !== undefined) {
      // A member whose answer got lost is likely to hold what others do.
      const heard = new Set(opinions.map(({ from }) => from));
      const likely = [...swim.members.all()]
        .filter((member) => member !== swim.local && !isGone(member) && !heard.has(member.name))
        .map(({ name }) => ({ from: name, address: first.address }));
      this.#askForHoldouts(now, attempt, [...holdouts, ...likely]);
    } else if (strangers.length > 0 || opinions.length < swim.members.here - 1) {
      this.#pollLater(now, attempt);
    } else {
      log.info({ members: opinions.length }, "all members hold us where we are");
      this.#end(now, attempt);
    }
  }

  /** What they hold may be another address than the one that we heard of, or one that woke up. */
  #askForHoldouts(now: Instant, attempt: Attempt, holdouts: readonly Holdout[]): void {
    const { swim } = this.#ctx;
    const places = new Map(holdouts.map(({ address }) => [formatAddress(address), address]));
    const asked = [...places.values()].slice(0, maxAddressesAsked);
    if (attempt.polls > 1) {
      // A push/pull tells us what exactly a member holds of us.
      const names = holdouts.slice(0, maxExchanges).map(({ from }) => from);
      for (const { address } of swim.self.othersNamed(names)) swim.exchange(now, address);
    }
    let waiting = asked.length;
    let over = false;
    for (const address of asked) {
      swim.asking.ask(now, swim.local.name, address, (then, answered) => {
        waiting -= 1;
        if (over) return;
        if (answered) {
          over = true;
          this.#contest(then, this.#rivalAt(then, address, attempt));
        } else if (waiting === 0) this.#release(then, attempt, holdouts);
      });
    }
  }

  #rivalAt(now: Instant, address: Address, { rival }: Attempt): KnownRival {
    const { metOthersAt } = this.#ctx.memberEvents;
    return (
      this.#rivals.at(address) ??
      this.#rivals.note(now, { ...rival.latest, address }, rival.latest.incarnation, metOthersAt)
    );
  }

  /**
   * Makes members that run Serf believe that we are elsewhere: first that we left the place where they
   * hold us, then that we are here. memberlist lets only a member that left move.
   *
   * Between the two lies as much time as Serf's agent collects changes of members. Of what it collected
   * it tells the last, unless that is of the kind told before: of a leave and a join in one such window
   * its handlers would hear nothing, and go on with the old address. We cannot
   * know how quiet its group is: until then it gossips to our old address.
   */
  #release(now: Instant, attempt: Attempt, holdouts: readonly Holdout[]): void {
    const { log, rounds, staying, swim, timers } = this.#ctx;
    const { local, self } = swim;
    const { held } = this.#rivals;
    if (!staying()) {
      this.#end(now, attempt);
      return;
    }
    const placeOf = (address: Address): FormerPlace => {
      const { meta, versions } = (this.#rivals.at(address) ?? attempt.rival).latest;
      return { address, meta, versions };
    };
    const former = new Map(holdouts.map((holdout) => [holdout.from, placeOf(holdout.address)]));
    if (local.incarnation < held + 2) self.reassert(held);
    // A claim that still is on its way would come right after the leave.
    const releaseAt = Math.max(now, this.#claimedAt + rounds(fadeRounds));
    const claimAt = releaseAt + rounds(arrivalRounds) + serfCoalescence;
    // Nor may one come in between.
    self.hiddenUntil = claimAt;
    const release = (): void => {
      for (const [name, place] of former) self.release(name, place);
    };
    timers.at(releaseAt, (then) => {
      log.info({ members: former.size }, "members that hold us elsewhere are told that we left");
      this.#released = local.incarnation - 1;
      release();
      // Either copy may get lost; a second one changes nothing.
      timers.at(then + rounds(1), release);
    });
    timers.at(claimAt, (then) => {
      self.reassert(local.incarnation - 1);
      self.announceTo(former.keys());
      this.#claimedAt = then;
      timers.at(then + rounds(1), () => self.announceTo(former.keys()));
      this.#pollLater(then, attempt);
    });
  }

  #end(now: Instant, attempt: Attempt): void {
    attempt.rival.quietUntil = now + pause;
    if (this.#attempt === attempt) this.#attempt = undefined;
  }
}
