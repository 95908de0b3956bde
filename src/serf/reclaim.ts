import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { LocalNameConflict } from "../swim/host.js";
import type { PreviousAddress } from "../swim/local-member.js";
import { isDeadOrLeft } from "../swim/member.js";
import type { SerfContext } from "./context.js";
import { NameContest, type Opinion, pollMembers } from "./name-contest.js";
import { isWorthAsking, type KnownRival, Rivals } from "./rivals.js";

/** Delay before each successive conflict query, in gossip intervals. */
const pollRounds = [2, 2, 10, 25, 50] as const;

/**
 * How long to collect further responses after the first one with a stale address, in gossip
 * intervals. It is scaled by the logarithm of the cluster size, like other gossip timeouts.
 */
const holdoutRounds = 3;

/** Minimum time between two attempts to reclaim the name from the same address. */
const pause: Millis = seconds(5);

/** Maximum number of stale addresses to probe before releasing them. */
const maxAddressesAsked = 3;

/** Maximum number of stale peers to push/pull with if direct messages did not correct them. */
const maxExchanges = 3;

/** Number of gossip intervals after which our alive message is no longer being retransmitted. */
const fadeRounds = 4;

/** Number of gossip intervals allowed for both transmissions of the leave to arrive. */
const arrivalRounds = 2;

/** Maximum time for which Serf's agent coalesces member events. */
const serfCoalescence: Millis = seconds(3);

/** The state of one attempt to reclaim the name. */
interface Attempt {
  readonly rival: KnownRival;
  polls: number;
}

/** A member that has the local name on record at a stale `address`. */
interface Holdout {
  readonly from: string;
  readonly address: Address;
}

/**
 * Reclaims the local name after the node restarts at a different address. This is an extension of
 * Serf.
 *
 * The push/pull of the join reveals the old address, which we probe by name. If it responds, two
 * nodes share the name and {@link NameConflictResolver} takes over. Otherwise we send an alive
 * message with a higher incarnation directly to all members. gossipd members verify the old address
 * themselves and accept it.
 *
 * memberlist accepts a new address only for a node that has left, so Serf agents reserve the name
 * for as long as they remember the failed node, 48 s or more. We find those members with Serf's
 * conflict query, which returns each member's address for us. Any that report a stale address are
 * told that we left it, and shortly afterwards that we are alive at the new one. Their handlers see
 * a leave followed by a join.
 */
export class Reclaim {
  readonly #ctx: SerfContext;
  readonly #rivals = new Rivals();
  readonly #nameContest: NameContest;
  #attempt: Attempt | undefined;
  /** Time of the most recent or next scheduled announcement to members that consider us left. */
  #announcedAt: Instant = Number.NEGATIVE_INFINITY;
  /** Time at which we last broadcast an alive message, which keeps circulating for a while. */
  #claimedAt: Instant = Number.NEGATIVE_INFINITY;
  /** The incarnation used in the most recent address release. */
  #released: number | undefined;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
    this.#nameContest = new NameContest(ctx);
  }

  /** Called when a peer has the local name on record at another address. */
  handleRival(now: Instant, rival: LocalNameConflict): void {
    const { staying, swim, timers } = this.#ctx;
    if (!staying()) return;
    // A member that considers us left accepts any address, so an announcement is enough. Skip it
    // while we are releasing an address ourselves.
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
    // Defer until the other members in the same push/pull have been merged.
    timers.at(now, (then) => this.#ask(then, attempt));
  }

  /**
   * Announces the local node at most once per gossip interval. One push/pull can trigger this many
   * times, and each announcement sends a packet to every member.
   */
  #announceSoon(now: Instant): void {
    const { rounds, swim, timers } = this.#ctx;
    if (now < this.#announcedAt) return;
    const soon = Math.max(now, this.#announcedAt + rounds(1));
    this.#announcedAt = soon;
    timers.at(soon, () => swim.self.announce());
  }

  /**
   * Probes the old address. We announce first, so that gossipd members start their own verification
   * as early as possible.
   */
  #ask(now: Instant, attempt: Attempt): void {
    const { log, rounds, swim, timers } = this.#ctx;
    const { address, source } = attempt.rival.latest;
    log.info({}, `We are held at ${formatAddress(address)}, which is asked for us`);
    if (source !== "gossip") {
      swim.self.announce();
      timers.at(now + rounds(0.5), () => swim.self.announce());
    }
    swim.nameProbe.probe(now, swim.local.name, address, (then, answered) => {
      if (answered) this.#contest(then, attempt.rival);
      else this.#takeBack(then, attempt);
    });
  }

  /** Starts a vote, because both addresses respond to the name. */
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
        if (count >= swim.members.activeCount - 1) running.end(then);
        if (found || opinion.address === undefined) return;
        if (sameAddress(opinion.address, swim.local.address)) return;
        found = true;
        const wait = holdoutRounds * Math.ceil(Math.log10(swim.members.activeCount + 1));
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
      // Members whose response was lost probably have the same stale address.
      const heard = new Set(opinions.map(({ from }) => from));
      const likely = [...swim.members.all()]
        .filter(
          (member) => member !== swim.local && !isDeadOrLeft(member) && !heard.has(member.name),
        )
        .map(({ name }) => ({ from: name, address: first.address }));
      this.#askForHoldouts(now, attempt, [...holdouts, ...likely]);
    } else if (strangers.length > 0 || opinions.length < swim.members.activeCount - 1) {
      this.#pollLater(now, attempt);
    } else {
      log.info({ members: opinions.length }, "all members hold us where we are");
      this.#end(now, attempt);
    }
  }

  /**
   * Probes the stale addresses before releasing them. They may differ from the one probed earlier,
   * or that one may have come back.
   */
  #askForHoldouts(now: Instant, attempt: Attempt, holdouts: readonly Holdout[]): void {
    const { swim } = this.#ctx;
    const places = new Map(holdouts.map(({ address }) => [formatAddress(address), address]));
    const asked = [...places.values()].slice(0, maxAddressesAsked);
    if (attempt.polls > 1) {
      // A push/pull reveals the exact record that the member has for us.
      const names = holdouts.slice(0, maxExchanges).map(({ from }) => from);
      for (const { address } of swim.self.findPeers(names)) swim.pushPull(now, address);
    }
    let waiting = asked.length;
    let over = false;
    for (const address of asked) {
      swim.nameProbe.probe(now, swim.local.name, address, (then, answered) => {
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
   * Moves the local name to its new address on Serf agents. memberlist lets only a node that has
   * left change its address, so we send a leave for the old address and then an alive message for
   * the new one.
   *
   * The two are separated by Serf's full coalescing period. Serf emits only the last event in a
   * window and suppresses it if it has the same kind as the previous one, so its handlers would
   * otherwise see nothing and keep the old address. We cannot rely on the shorter quiescent period,
   * because the agent gossips to our old address until then and we cannot tell whether it is idle.
   */
  #release(now: Instant, attempt: Attempt, holdouts: readonly Holdout[]): void {
    const { log, rounds, staying, swim, timers } = this.#ctx;
    const { local, self } = swim;
    const { held } = this.#rivals;
    if (!staying()) {
      this.#end(now, attempt);
      return;
    }
    const placeOf = (address: Address): PreviousAddress => {
      const { meta, versions } = (this.#rivals.at(address) ?? attempt.rival).latest;
      return { address, meta, versions };
    };
    const former = new Map(holdouts.map((holdout) => [holdout.from, placeOf(holdout.address)]));
    if (local.incarnation < held + 2) self.reassert(held);
    // Wait until our last alive message has stopped circulating, or it could arrive right after the
    // leave.
    const releaseAt = Math.max(now, this.#claimedAt + rounds(fadeRounds));
    const claimAt = releaseAt + rounds(arrivalRounds) + serfCoalescence;
    // Hide from push/pull so that no alive state reaches the peers in between.
    self.hiddenUntil = claimAt;
    const release = (): void => {
      for (const [name, place] of former) self.releaseAddress(name, place);
    };
    timers.at(releaseAt, (then) => {
      log.info({ members: former.size }, "members that hold us elsewhere are told that we left");
      this.#released = local.incarnation - 1;
      release();
      // Send it twice in case one packet is lost. The duplicate is harmless.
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
