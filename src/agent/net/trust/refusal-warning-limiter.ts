import { TokenBucket } from "../../../base/time/token-bucket.ts";
import { type Instant, type Millis, minutes } from "../../../base/units.ts";

const repeatInterval: Millis = minutes(60);

/**
 * Limits the warnings about refused addresses to a burst of five, and then one every ten minutes. Each
 * address is reported once an hour, so that a host that keeps retrying does not hide the others.
 */
export class RefusalWarningLimiter {
  readonly #budget = new TokenBucket(1, minutes(10), 5);
  /** When each address was last reported. The budget limits this to one hour's warnings. */
  readonly #reportedAt = new Map<string, Instant>();

  /** Whether to warn about `address` now. */
  tryReport(now: Instant, address: string): boolean {
    for (const [reported, at] of this.#reportedAt)
      if (now >= at + repeatInterval) this.#reportedAt.delete(reported);
    if (this.#reportedAt.has(address) || !this.#budget.tryConsume(now, 1)) return false;
    this.#reportedAt.set(address, now);
    return true;
  }
}
