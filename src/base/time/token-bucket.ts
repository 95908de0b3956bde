import type { Instant, Millis } from "../units.ts";

/** A token bucket that permits bursts without exceeding a long-term rate. */
export class TokenBucket {
  readonly #burst: number;
  readonly #ratePerMilli: number;
  #available: number;
  #refilledAt: Instant = Number.NEGATIVE_INFINITY;

  /** Refills `count` tokens per `interval`, up to a capacity of `burst`. */
  constructor(count: number, interval: Millis, burst: number) {
    this.#burst = burst;
    this.#ratePerMilli = count / interval;
    this.#available = burst;
  }

  /** Consumes `count` tokens. Returns false and consumes nothing if too few are available. */
  tryConsume(now: Instant, count: number): boolean {
    this.#refill(now);
    if (this.#available < count) return false;
    this.#available -= count;
    return true;
  }

  /** Consumes `count` tokens unconditionally. The balance never drops below zero. */
  consume(now: Instant, count: number): void {
    this.#refill(now);
    this.#available = Math.max(0, this.#available - count);
  }

  #refill(now: Instant): void {
    if (now <= this.#refilledAt) return;
    this.#available = Math.min(
      this.#burst,
      this.#available + (now - this.#refilledAt) * this.#ratePerMilli,
    );
    this.#refilledAt = now;
  }
}
