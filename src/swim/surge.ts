import { type Instant, type Millis, seconds } from "../base/units.js";
import type { SwimBaseContext } from "./base-context.js";

/** Up to this many joins between two push/pulls never count as a join storm. */
const fewArrivals = 2;

/** Joins count as a storm only if they also exceed this fraction of the active members. */
const smallShare = 1 / 8;

/** Delay before the first extra push/pull. It doubles for each further one. */
const firstWait: Millis = seconds(1);

/** Maximum number of extra push/pulls per storm. After that, periodic anti-entropy takes over. */
const maxExchanges = 5;

/**
 * Runs extra push/pulls after many members join at once, in case gossip missed some of them.
 *
 * Serf relies on the periodic push/pull, which takes 30 s, or minutes in a large cluster. We start
 * one after about a second and repeat with exponential backoff until one finds no differences. A
 * cluster with few joins runs no extra push/pulls. `GossipExtensions.joinStormSync` disables the
 * extension.
 */
export class Surge {
  readonly #ctx: SwimBaseContext;
  readonly #exchange: (now: Instant) => void;
  /** Number of members that joined since the last push/pull. */
  #arrived = 0;
  #isSurging = false;
  /** Set by each join, and cleared by a push/pull that finds no differences. */
  #unsure = false;

  /** `pushPull` starts a push/pull with a random member. */
  constructor(ctx: SwimBaseContext, exchange: (now: Instant) => void) {
    this.#ctx = ctx;
    this.#exchange = exchange;
  }

  /**
   * Called when a previously unknown member joins. Rejoins are not counted, because the members
   * that saw the failure gossip them.
   */
  noteArrival(now: Instant): void {
    const few = Math.max(fewArrivals, smallShare * this.#ctx.members.here);
    this.#arrived += 1;
    this.#unsure = true;
    if (this.#isSurging || this.#arrived <= few) return;
    this.#isSurging = true;
    this.#lookLater(now, 0);
  }

  /**
   * Called after each push/pull, whichever side initiated it. `stateDiffered` is true if either
   * side was missing something.
   */
  noteExchange(news: boolean): void {
    this.#arrived = 0;
    this.#unsure = news;
  }

  /** Schedules the next push/pull. `attempts` is the number already run during this storm. */
  #lookLater(now: Instant, exchanges: number): void {
    const { random, sendTimers } = this.#ctx.host;
    // Add jitter. A node that is contacted before its own push/pull is due may then be able to skip
    // it.
    const wait = firstWait * 2 ** exchanges * (0.5 + random.next());
    sendTimers.at(now + wait, (then) => {
      this.#isSurging = this.#unsure && exchanges < maxExchanges;
      if (!this.#isSurging) return;
      this.#exchange(then);
      this.#lookLater(then, exchanges + 1);
    });
  }
}
