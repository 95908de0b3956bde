import type { Instant } from "../../base/units.ts";
import type { PoolSafeguardConfig } from "../config/config.ts";

/**
 * The minimum number of servers that failures must leave in a pool: a fraction of its peak size
 * within the guard window. Graceful departures lower the peak, because scaling down is not a
 * failure.
 */
export class PanicThreshold {
  readonly #guard: PoolSafeguardConfig;
  #current: number;
  /**
   * Total number of graceful departures. It is added to each pool size that is stored in `#history`
   * and subtracted on reading, so one increment lowers all stored sizes.
   */
  #departed = 0;
  /**
   * Earlier pool sizes and their expiry times, as a monotonic queue for the sliding maximum. Sizes
   * strictly decrease, so the length is bounded by the peak pool size.
   */
  #history: { readonly count: number; readonly until: Instant }[] = [];

  constructor(guard: PoolSafeguardConfig, current: number) {
    this.#guard = guard;
    this.#current = current;
  }

  /** Records the current number of servers. */
  observe(now: Instant, servers: number): void {
    const count = servers + this.#departed;
    const previous = this.#current;
    if (count === previous) return;
    this.#current = count;
    this.#history = this.#history.filter((sample) => sample.count > previous && sample.until > now);
    this.#history.push({ count: previous, until: now + this.#guard.window });
  }

  /** Records the graceful departure of a counted server. */
  recordDeparture(): void {
    this.#departed += 1;
  }

  /**
   * Returns the threshold at `now`. `counted` is the current pool size, if it has not been recorded
   * yet.
   */
  valueAt(now: Instant, counted = 0): number {
    const { keepShare, minServers } = this.#guard;
    const peak = Math.max(this.#current, this.#peak(now)?.count ?? 0) - this.#departed;
    return Math.max(1, minServers, Math.ceil(keepShare * Math.max(peak, counted) - 1e-9));
  }

  /** Returns when {@link valueAt} can next change through expiry, or undefined if it cannot. */
  nextChange(now: Instant): Instant | undefined {
    return this.#peak(now)?.until;
  }

  /** Discards the history and starts again from `servers`. */
  reset(servers: number): void {
    this.#history.length = 0;
    this.#current = servers + this.#departed;
  }

  #peak(now: Instant) {
    return this.#history.find(({ until }) => until > now);
  }
}
