/**
 * A sink for metrics that are emitted as they occur. Simple counts are kept in plain counters
 * instead, which the driver polls (see swim/counters.ts).
 *
 * Metric names match Serf's without the prefix, for example `memberlist.udp.sent`.
 */
export interface Meter {
  /** Increments a counter by `by` events or bytes (default 1). */
  count(name: string, by?: number): void;
  /** Records one observation of a distribution. Durations are in milliseconds. */
  sample(name: string, value: number): void;
  /** Sets a gauge to its current value. */
  gauge(name: string, value: number): void;
}

/** A meter that discards all metrics. */
export const noopMeter: Meter = { count: () => {}, sample: () => {}, gauge: () => {} };
