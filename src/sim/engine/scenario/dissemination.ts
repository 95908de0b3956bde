import type { Instant } from "../../../base/units.ts";
import { computeQuantile, sumBy, toPercentileCurve } from "./quantiles.ts";

export type DisseminationReport = ReturnType<DisseminationTracker["report"]>;
export type CombinedDisseminationReport = ReturnType<typeof aggregateDisseminationStats>;

/** Tracks the dissemination of one update: which members have received it, and after how long. */
export class DisseminationTracker {
  readonly #startedAt: Instant;
  /** Indexed by node. The value is 1 for each node that has not received the update yet. */
  readonly #pending: Uint8Array;
  /** Delays in order of receipt, and therefore sorted. Has one slot per node in the audience. */
  readonly #times: Float64Array;
  #reached = 0;

  /**
   * `audience` has a 1 for each node that should receive the update. `source` is excluded from it.
   */
  constructor(startedAt: Instant, audience: Uint8Array, source?: number) {
    this.#startedAt = startedAt;
    this.#pending = audience.slice();
    if (source !== undefined) this.#pending[source] = 0;
    this.#times = new Float64Array(this.#pending.reduce((count, flag) => count + flag, 0));
  }

  get isComplete(): boolean {
    return this.#reached === this.#times.length;
  }

  /** The delays recorded so far, in ascending order. */
  get times(): Float64Array {
    return this.#times.subarray(0, this.#reached);
  }

  recordReceipt(now: Instant, node: number): void {
    if (this.#pending[node] !== 1) return;
    this.#pending[node] = 0;
    this.#times[this.#reached] = now - this.#startedAt;
    this.#reached += 1;
  }

  /**
   * Returns the times at which the first member, half, 99% and all of the audience had received the
   * update. A time is undefined if that share was not reached while the cluster was observed.
   */
  report() {
    const { times } = this;
    const audience = this.#times.length;
    return {
      audience,
      missed: audience - this.#reached,
      first: times[0],
      half: computeQuantile(times, 0.5, audience),
      most: computeQuantile(times, 0.99, audience),
      all: computeQuantile(times, 1, audience),
      curve: toPercentileCurve(times, audience),
    };
  }
}

/**
 * Combines the trackers of several members that departed in the same way. `first` and `all` have
 * one value per departed member; `missed` and `curve` cover all pairs of departed member and
 * observer.
 */
export function aggregateDisseminationStats(trackers: readonly DisseminationTracker[]) {
  const reports = trackers.map((tracker) => tracker.report());
  const audience = sumBy(reports, (report) => report.audience);
  const missed = sumBy(reports, (report) => report.missed);
  const times = new Float64Array(audience - missed);
  let filled = 0;
  for (const tracker of trackers) {
    times.set(tracker.times, filled);
    filled += tracker.times.length;
  }
  return {
    first: reports.map(({ first }) => first),
    all: reports.map(({ all }) => all),
    missed,
    curve: toPercentileCurve(times.sort(), audience),
  };
}
