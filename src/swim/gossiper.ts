import type { Instant, Millis } from "../base/units.js";
import type { SwimContext } from "./context.js";
import type { KnownMember, SwimMember } from "./member.js";
import { packetRoom } from "./sender.js";

/**
 * So many times as many members are told when more of the layer above waits than the usual ones have room
 * for. memberlist never tells more, so that beyond some hundred events a second messages wait until they
 * are too old to be taken.
 */
const haste = 4;

/** So many turns' packets may go at once after a silence. */
const savedTurns = 3;

/** The first turn goes to the nearest neighbours, the second to the next ones, the last to random members only. */
const turnsInRound = 3;

/**
 * Sends what is new to a few members at a time (SWIM section 4.1): to our {@link Neighbours} first, and
 * beside and after them to any member.
 *
 * memberlist draws all by chance, and lets what is new wait for the next turn: at each member that
 * passes it on, so that the time to reach all is nearly all waiting. Here the first copies go as soon as
 * the input at hand is done with. They are no more than before, and not more packets than the turns alone
 * could send: when there is much to say it waits for the turns, that pack it together.
 *
 * Turns come at fixed times, the first after a random part of the interval, so that members that start
 * together do not act together. While nothing is new they are left out: a group at rest costs nothing.
 */
export class Gossiper {
  readonly #ctx: SwimContext;
  /** The next turn, or while we sleep the first that was left out; undefined before the start. */
  #due: Instant | undefined;
  #asleep = true;
  readonly #allowance: Allowance;
  /** Which of the {@link turnsInRound} comes next. */
  #turn = 0;
  /** True while first copies wait for the end of the input at hand. */
  #hurrying = false;
  /** The last turn, or the start. It lies in the past, so a timer for it is due at once. */
  #latest: Instant = 0;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
    const { gossipInterval, gossipNodes } = ctx.config.timing;
    this.#allowance = new Allowance(gossipNodes, gossipInterval, savedTurns * gossipNodes);
    ctx.queue.onAdd = () => this.wake();
  }

  start(now: Instant): void {
    const { config, host } = this.#ctx;
    this.#latest = now;
    this.#due = now + host.random.next() * config.timing.gossipInterval;
    if (this.#isNeeded()) this.wake();
  }

  /** Something new is to be gossiped. */
  wake(): void {
    const { config, host, thoroughness } = this.#ctx;
    const due = this.#due;
    if (due === undefined) return;
    if (thoroughness.promptness && !this.#hurrying) {
      this.#hurrying = true;
      host.sendTimers.at(this.#latest, (now) => this.#hurry(now));
    }
    if (!this.#asleep) return;
    this.#asleep = false;
    // `due` may lie in the past: the timer then tells us the time, and from that follows the next turn.
    host.sendTimers.at(due, (now) => {
      const { gossipInterval } = config.timing;
      const next = due + Math.ceil((now - due) / gossipInterval) * gossipInterval;
      if (next <= now) this.#take(next, now);
      else host.sendTimers.at(next, (then) => this.#take(next, then));
    });
  }

  #hurry(now: Instant): void {
    this.#hurrying = false;
    if (!this.#isNeeded()) return;
    const targets = this.#targets(now, 0, this.#ctx.config.timing.gossipNodes);
    if (targets.length === 0 || !this.#allowance.take(now, targets.length)) return;
    this.#turn = 1;
    for (const target of targets) if (!this.#ctx.sender.gossip(target)) return;
  }

  /** Turns that are missed because the driver came late are left out. */
  #take(due: Instant, now: Instant): void {
    const { gossipInterval } = this.#ctx.config.timing;
    const next = due + gossipInterval * (Math.floor((now - due) / gossipInterval) + 1);
    this.#due = next;
    this.#gossip(now);
    if (this.#isNeeded()) this.#ctx.host.sendTimers.at(next, (then) => this.#take(next, then));
    else this.#asleep = true;
  }

  #isNeeded(): boolean {
    const { delegate, queue } = this.#ctx;
    return queue.length > 0 || delegate.broadcasts.waiting;
  }

  #gossip(now: Instant): void {
    this.#latest = now;
    const { config, delegate, sender } = this.#ctx;
    if (!this.#isNeeded()) return;
    const { gossipNodes } = config.timing;
    const waiting = Math.ceil(delegate.broadcasts.waitingBytes / packetRoom(config));
    const packets = Math.max(gossipNodes, Math.min(waiting, haste * gossipNodes));
    const targets = this.#targets(now, this.#turn, packets);
    this.#turn = (this.#turn + 1) % turnsInRound;
    this.#allowance.spend(now, targets.length);
    for (const target of targets) if (!sender.gossip(target)) return;
  }

  #targets(now: Instant, turn: number, count: number): readonly KnownMember[] {
    const { config, local, members, neighbours, thoroughness } = this.#ctx;
    const theirs = thoroughness.neighbours && turn < turnsInRound - 1;
    const near = theirs ? neighbours.at(turn).slice(0, count) : [];
    const others = members.pick(count - near.length, (member) => {
      if (member === local || near.includes(member)) return false;
      return hears(member, now, config.timing.gossipToTheDeadTime);
    });
    return [...near, ...others];
  }
}

/**
 * A member that failed may hear that it is treated as dead and refute, if it is told for a while; one
 * that left does not care.
 */
function hears(member: SwimMember, now: Instant, graceTime: number): boolean {
  if (member.state === "dead") return now - member.changedAt <= graceTime;
  return member.state !== "left";
}

/**
 * How many packets may be sent at once without sending more than a steady stream would: a bucket that
 * fills with time.
 */
export class Allowance {
  readonly #burst: number;
  readonly #perMilli: number;
  #left: number;
  #at: Instant = Number.NEGATIVE_INFINITY;

  /** `count` for every `interval`, and up to `burst` that were saved. */
  constructor(count: number, interval: Millis, burst: number) {
    this.#burst = burst;
    this.#perMilli = count / interval;
    this.#left = burst;
  }

  /** False, and nothing is taken, if there are not so many. */
  take(now: Instant, count: number): boolean {
    this.#fill(now);
    if (this.#left < count) return false;
    this.#left -= count;
    return true;
  }

  /** Counts what was sent whether it was allowed or not. */
  spend(now: Instant, count: number): void {
    this.#fill(now);
    this.#left = Math.max(0, this.#left - count);
  }

  #fill(now: Instant): void {
    if (now <= this.#at) return;
    this.#left = Math.min(this.#burst, this.#left + (now - this.#at) * this.#perMilli);
    this.#at = now;
  }
}
