/**
 * Records metrics at the time they occur. Frequent protocol events are instead counted in plain
 * counters, which the agent polls (see swim/counters.ts).
 *
 * Metric names match Serf's without the prefix, for example `memberlist.udp.sent`.
 */
export interface MetricsRecorder {
  /** Increments a counter by `by` events or bytes (default 1). */
  count(name: string, by?: number): void;
  /** Records one observation of a distribution. Durations are in milliseconds. */
  sample(name: string, value: number): void;
  /** Sets a gauge to its current value. */
  gauge(name: string, value: number): void;
}

/** A recorder that discards all metrics. */
export const noopMetricsRecorder: MetricsRecorder = {
  count: () => {},
  sample: () => {},
  gauge: () => {},
};
