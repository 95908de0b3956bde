import type { BackendStats } from "./haproxy-stats.ts";

/** A balancer's statistics at one point in time. */
interface Sample extends BackendStats {
  readonly at: number;
}

export interface BalancerLoad {
  readonly requestsInFlight: number;
  readonly queued: number;
  readonly requestsPerSecond: number;
}

/**
 * A sliding window over one balancer's statistics.
 *
 * Requests in flight is a gauge, so it is averaged over the samples. Total requests is a counter,
 * so the first and last samples give the exact rate.
 */
export class LoadWindow {
  readonly #windowMillis: number;
  /** The samples within the window, plus the last one before it as the counter's baseline. */
  #samples: Sample[] = [];

  constructor(windowMillis: number) {
    this.#windowMillis = windowMillis;
  }

  add(now: number, stats: BackendStats): void {
    const last = this.#samples.at(-1);
    // The counter was reset, so HAProxy has restarted.
    if (last !== undefined && stats.requests < last.requests) this.#samples = [];
    this.#samples.push({ ...stats, at: now });
    const windowStart = now - this.#windowMillis;
    const firstInWindow = this.#samples.findIndex(({ at }) => at > windowStart);
    if (firstInWindow > 1) this.#samples.splice(0, firstInWindow - 1);
  }

  /**
   * Returns undefined if there are fewer than two samples or none is recent. An unreachable
   * balancer might be idle or overloaded.
   */
  load(now: number): BalancerLoad | undefined {
    const windowStart = now - this.#windowMillis;
    const recent = this.#samples.filter(({ at }) => at > windowStart);
    const [first] = this.#samples;
    const last = this.#samples.at(-1);
    if (first === undefined || last === undefined || recent.length === 0 || last.at <= first.at) {
      return undefined;
    }
    const mean = (pick: (sample: Sample) => number): number =>
      recent.reduce((sum, sample) => sum + pick(sample), 0) / recent.length;
    return {
      requestsInFlight: mean(({ inFlight }) => inFlight),
      queued: mean(({ queued }) => queued),
      requestsPerSecond: ((last.requests - first.requests) * 1_000) / (last.at - first.at),
    };
  }
}
