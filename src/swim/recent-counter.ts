import type { Instant, Millis } from "../base/units.ts";

/** Counts events, and returns to zero when none has occurred for a given period. */
export class RecentCounter {
  readonly #quietPeriod: Millis;
  #count = 0;
  #lastEventAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(quietPeriod: Millis) {
    this.#quietPeriod = quietPeriod;
  }

  record(now: Instant): void {
    this.#count = this.getCount(now) + 1;
    this.#lastEventAt = now;
  }

  getCount(now: Instant): number {
    return now - this.#lastEventAt < this.#quietPeriod ? this.#count : 0;
  }
}
