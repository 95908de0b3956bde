import type { Instant } from "../../base/units.js";
import type { GuardConfig } from "../config/config.js";

/**
 * How many servers failures must leave of a pool: a share of the most that it had within the guard's window. Servers
 * that went as planned do not count, since a pool that was scaled down lost nothing.
 */
export class Floor {
  readonly #guard: GuardConfig;
  #current: number;
  /** Planned departures so far; counts are kept with it added, so that each departure lowers all of them. */
  #departed = 0;
  /**
   * Earlier counts, and until when each is in the window; strictly falling, since a later and greater count
   * hides the earlier. So at most as many as there were servers at once.
   */
  #earlier: { readonly count: number; readonly until: Instant }[] = [];

  constructor(guard: GuardConfig, current: number) {
    this.#guard = guard;
    this.#current = current;
  }

  /** So many are there from now on. */
  observe(now: Instant, servers: number): void {
    const count = servers + this.#departed;
    const previous = this.#current;
    if (count === previous) return;
    this.#current = count;
    this.#earlier = this.#earlier.filter((one) => one.count > previous && one.until > now);
    this.#earlier.push({ count: previous, until: now + this.#guard.window });
  }

  /** One of those that were counted has gone as planned. */
  depart(): void {
    this.#departed += 1;
  }

  /** `counted`: the pool has so many now, although that was not observed yet. */
  at(now: Instant, counted = 0): number {
    const { keepShare, minServers } = this.#guard;
    const most = Math.max(this.#current, this.#peak(now)?.count ?? 0) - this.#departed;
    return Math.max(1, minServers, Math.ceil(keepShare * Math.max(most, counted) - 1e-9));
  }

  /** When {@link at} may change by itself; undefined: never. */
  nextChange(now: Instant): Instant | undefined {
    return this.#peak(now)?.until;
  }

  /** Nothing counts that was before. */
  forget(servers: number): void {
    this.#earlier.length = 0;
    this.#current = servers + this.#departed;
  }

  #peak(now: Instant) {
    return this.#earlier.find(({ until }) => until > now);
  }
}
