import type { Instant, Millis } from "../base/units.js";
import type { SwimContext } from "./context.js";
import type { KnownMember, SwimMember } from "./member.js";
import { packetRoom } from "./sender.js";

/**
 * Maximum factor by which the fanout grows when the backlog of user broadcasts exceeds what one
 * tick can send. memberlist's fanout is fixed, so above a few hundred events per second its
 * messages are queued until they are too old to be accepted.
 */
const haste = 4;

/** Burst size of the token bucket, in ticks' worth of packets. */
const savedTurns = 3;

/**
 * Length of the target cycle. The first tick includes the nearest ring neighbours, the second the
 * next nearest, and the third only random members.
 */
const turnsInRound = 3;

/**
 * Disseminates broadcasts to a few members per tick (SWIM section 4.1): the ring {@link Neighbours}
 * first, then random members.
 *
 * memberlist picks all targets at random and holds a new broadcast until the next tick. That delay
 * is paid on every hop and dominates convergence time. With `eagerGossip`, we send the first
 * transmissions as soon as the current input has been handled. The retransmit limit is unchanged,
 * and a token bucket keeps the packet rate within what the ticks alone could send. Under load,
 * broadcasts wait for the tick and are batched.
 *
 * Ticks run at a fixed interval with a random initial offset, so that nodes that start together are
 * not synchronized. They are suspended while the queues are empty.
 */
export class Gossiper {
  readonly #ctx: SwimContext;
  /** Time of the next tick or, while idle, of the first skipped tick. Undefined before `start`. */
  #due: Instant | undefined;
  #asleep = true;
  readonly #allowance: Allowance;
  /** Position of the next tick within the cycle of {@link ticksPerCycle}. */
  #turn = 0;
  /** Whether an eager send is scheduled for after the current input. */
  #hurrying = false;
  /**
   * Time of the last tick, or of startup. It is in the past, so a timer set for it fires
   * immediately.
   */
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

  /** Called when a new broadcast has been queued. */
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
    // `due` may be in the past. The timer then supplies the current time, from which we compute the
    // next tick.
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

  /** Runs one gossip tick. Ticks that were missed because the driver ran late are skipped. */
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
 * Returns true if `member` should receive gossip. A dead member still does for
 * `gossipToTheDeadTime`, so that it can refute. A member that left does not.
 */
function hears(member: SwimMember, now: Instant, graceTime: number): boolean {
  if (member.state === "dead") return now - member.changedAt <= graceTime;
  return member.state !== "left";
}

/** A token bucket that permits bursts of packets without exceeding a long-term rate. */
export class Allowance {
  readonly #burst: number;
  readonly #perMilli: number;
  #left: number;
  #at: Instant = Number.NEGATIVE_INFINITY;

  /** Refills `count` tokens per `interval`, up to a capacity of `burst`. */
  constructor(count: number, interval: Millis, burst: number) {
    this.#burst = burst;
    this.#perMilli = count / interval;
    this.#left = burst;
  }

  /** Consumes `count` tokens. Returns false and consumes nothing if too few are available. */
  take(now: Instant, count: number): boolean {
    this.#fill(now);
    if (this.#left < count) return false;
    this.#left -= count;
    return true;
  }

  /** Consumes `count` tokens unconditionally. The balance never drops below zero. */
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
