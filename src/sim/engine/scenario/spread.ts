import type { Instant } from "../../../base/units.js";
import { curveOf, quantile, sumOf } from "./quantiles.js";

export type SpreadReport = ReturnType<Spread["report"]>;
export type SpreadsReport = ReturnType<typeof reportSpreads>;

/** One piece of news on its way: which members have heard of it, and how long after it began. */
export class Spread {
  readonly #begun: Instant;
  /** By node: 1 while it is still to hear. */
  readonly #left: Uint8Array;
  /** In the order of hearing, so it is sorted; as many as are in the audience. */
  readonly #times: Float64Array;
  #reached = 0;

  /** `audience` has a 1 for each node that is to hear; `source` knows the news by itself. */
  constructor(begun: Instant, audience: Uint8Array, source?: number) {
    this.#begun = begun;
    this.#left = audience.slice();
    if (source !== undefined) this.#left[source] = 0;
    this.#times = new Float64Array(this.#left.reduce((count, flag) => count + flag, 0));
  }

  get isComplete(): boolean {
    return this.#reached === this.#times.length;
  }

  /** When each heard of it, counted from its beginning; sorted. */
  get times(): Float64Array {
    return this.#times.subarray(0, this.#reached);
  }

  hear(now: Instant, node: number): void {
    if (this.#left[node] !== 1) return;
    this.#left[node] = 0;
    this.#times[this.#reached] = now - this.#begun;
    this.#reached += 1;
  }

  /** A time is undefined if the news did not come so far while the group was watched. */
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
 * The news of several members that went in the same way. `first` and `all` are by member; `missed` and
 * `curve` are over all pairs of a member that went and one that should hear of it.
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
