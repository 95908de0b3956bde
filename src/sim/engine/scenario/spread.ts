import type { Instant } from "../../../base/units.js";
import { curveOf, quantile, sumOf } from "./quantiles.js";

export type SpreadReport = ReturnType<Spread["report"]>;
export type SpreadsReport = ReturnType<typeof reportSpreads>;

/** Tracks the dissemination of one update: which members have received it, and after how long. */
export class Spread {
  readonly #begun: Instant;
  /** 1 for each node that has not received the update yet. */
  readonly #left: Uint8Array;
  /** Delays in order of receipt, and therefore sorted. Has one slot per node in the audience. */
  readonly #times: Float64Array;
  #reached = 0;

  /**
   * `audience` has a 1 for each node that should receive the update. `source` is excluded from it.
   */
  constructor(begun: Instant, audience: Uint8Array, source?: number) {
    this.#begun = begun;
    this.#left = audience.slice();
    if (source !== undefined) this.#left[source] = 0;
    this.#times = new Float64Array(this.#left.reduce((count, flag) => count + flag, 0));
  }

  get isComplete(): boolean {
    return this.#reached === this.#times.length;
  }

  /** The delays recorded so far, in ascending order. */
  get times(): Float64Array {
    return this.#times.subarray(0, this.#reached);
  }

  hear(now: Instant, node: number): void {
    if (this.#left[node] !== 1) return;
    this.#left[node] = 0;
    this.#times[this.#reached] = now - this.#begun;
    this.#reached += 1;
  }

  /**
   * Returns the dissemination percentiles. A time is undefined if it was not reached while the
   * cluster was observed.
   */
  report() {
    const { times } = this;
    const audience = this.#times.length;
    return {
      audience,
      missed: audience - this.#reached,
      first: times[0],
      half: quantile(times, 0.5, audience),
      most: quantile(times, 0.99, audience),
      all: quantile(times, 1, audience),
      curve: curveOf(times, audience),
    };
  }
}

/**
 * Combines the trackers of several members that departed in the same way. `first` and `all` have
 * one value per departed member; `missed` and `curve` cover all pairs of departed member and
 * observer.
 */
export function reportSpreads(spreads: readonly Spread[]) {
  const reports = spreads.map((spread) => spread.report());
  const audience = sumOf(reports, (report) => report.audience);
  const missed = sumOf(reports, (report) => report.missed);
  const times = new Float64Array(audience - missed);
  let filled = 0;
  for (const spread of spreads) {
    times.set(spread.times, filled);
    filled += spread.times.length;
  }
  return {
    first: reports.map(({ first }) => first),
    all: reports.map(({ all }) => all),
    missed,
    curve: curveOf(times.sort(), audience),
  };
}
