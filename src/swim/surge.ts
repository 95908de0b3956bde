import { type Instant, type Millis, seconds } from "../base/units.js";
import type { SwimBaseContext } from "./base-context.js";

/** So many members may come between two exchanges without being a surge. */
const fewArrivals = 2;

/** Nor is it one if it is at most this share of those that are here. */
const smallShare = 1 / 8;

/** Before the first exchange; each further one waits twice as long. */
const firstWait: Millis = seconds(1);

/** In one surge; then regular push/pulls have to do. */
const maxExchanges = 5;

/**
 * When many come at once, makes sure that gossip has missed none of them.
 *
 * Serf leaves it to the push/pull that comes after half a minute or, in a large group, minutes. Here
 * one follows soon, and others until one has brought nothing new to either side. In a group where
 * few members come or none, there are no such exchanges.
 */
export class Surge {
  readonly #ctx: SwimBaseContext;
  readonly #exchange: (now: Instant) => void;
  /** Members that came since we and another one told each other all. */
  #arrived = 0;
  #isSurging = false;
  /** False once an exchange brought nothing new, until the next member comes. */
  #unsure = false;

  /** `exchange` tells any one member all, and hears all from it. */
  constructor(ctx: SwimBaseContext, exchange: (now: Instant) => void) {
    this.#ctx = ctx;
    this.#exchange = exchange;
  }

  /** A member has come that was not known; the members that found one gone tell of its return. */
  noteArrival(now: Instant): void {
    const few = Math.max(fewArrivals, smallShare * this.#ctx.members.here);
    this.#arrived += 1;
    this.#unsure = true;
    if (this.#isSurging || this.#arrived <= few) return;
    this.#isSurging = true;
    this.#lookLater(now, 0);
  }

  /**
   * We and another member have told each other all, no matter which began; `news` if either did not know
   * all.
   */
  noteExchange(news: boolean): void {
    this.#arrived = 0;
    this.#unsure = news;
  }

  /** `exchanges`: how many this surge has had. */
  #lookLater(now: Instant, exchanges: number): void {
    const { random, sendTimers } = this.#ctx.host;
    // Not all at once: a member that has had an exchange before its own is due may be sure by then.
    const wait = firstWait * 2 ** exchanges * (0.5 + random.next());
    sendTimers.at(now + wait, (then) => {
      this.#isSurging = this.#unsure && exchanges < maxExchanges;
      if (!this.#isSurging) return;
      this.#exchange(then);
      this.#lookLater(then, exchanges + 1);
    });
  }
}
