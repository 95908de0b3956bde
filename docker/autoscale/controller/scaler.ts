import type { Metric, Threshold } from "./config.ts";
import type { PoolSize } from "./schedule.ts";

/** The state of a pool at one point in time. */
export interface PoolState {
  /** Monotonic time in ms. */
  readonly now: number;
  readonly size: PoolSize;
  /** Number of servers that are receiving requests. */
  readonly ready: number;
  /** Number of servers that are not ready yet. */
  readonly starting: number;
  /** Totals across the pool. Metrics that could not be measured are omitted. */
  readonly load: ReadonlyMap<Metric, number>;
}

export interface Decision {
  /** Desired number of servers. */
  readonly target: number;
  readonly change: "grow" | "shrink" | "none";
  /** Human-readable explanation. */
  readonly reason: string;
}

export interface ScalerOptions {
  readonly thresholds: ReadonlyMap<Metric, Threshold>;
  readonly growCooldown: number;
  readonly shrinkCooldown: number;
}

/**
 * Decides how many servers a pool should have.
 *
 * It scales up immediately to the size that the load requires, but at most doubles the pool and
 * then waits for the new servers to be ready, because a backlog overstates the real load. It scales
 * down one server at a time, and only after the load on the remaining servers would have been low
 * for the whole cooldown. It never scales down while a metric is missing, because missing data does
 * not mean zero load.
 */
export class Scaler {
  readonly #options: ScalerOptions;
  #target: number;
  #changedAt: number;
  #lowLoadSince: number | undefined;

  /** Uses the number of `running` servers as the initial target. */
  constructor(options: ScalerOptions, running: number, now: number) {
    this.#options = options;
    this.#target = running;
    this.#changedAt = now;
  }

  get target(): number {
    return this.#target;
  }

  decide(state: PoolState): Decision {
    const { now, size } = state;
    const isLowLoad = this.#isLowLoad(state);
    if (!isLowLoad) this.#lowLoadSince = undefined;
    else this.#lowLoadSince ??= now;
    if (this.#target < size.minimum) {
      return this.#change(now, size.minimum, `the minimum size is ${formatServers(size.minimum)}`);
    }
    if (this.#target > size.maximum) {
      return this.#change(now, size.maximum, `the maximum size is ${formatServers(size.maximum)}`);
    }
    return this.#grow(state) ?? this.#shrink(state);
  }

  /** Returns undefined if the load does not require more servers. */
  #grow({ now, size, ready, starting, load }: PoolState): Decision | undefined {
    const needs = [...this.#options.thresholds].map(([metric, { grow }]) => {
      const total = load.get(metric) ?? 0;
      return { metric, total, grow, needed: Math.ceil(total / grow) };
    });
    const [highest] = needs.sort((a, b) => b.needed - a.needed);
    if (highest === undefined || highest.needed <= this.#target) return undefined;
    const { metric, total, grow, needed } = highest;
    const reason = `a load of ${formatLoad(total, metric)} needs ${formatServers(needed)} at ${round(grow)} each`;
    if (this.#target >= size.maximum)
      return this.#hold(`${reason}, but the pool is at its maximum size`);
    if (starting > 0) return this.#hold(`${reason}; ${formatServers(starting)} still starting`);
    if (ready < this.#target) return this.#hold(`${reason}; ${ready} of ${this.#target} ready`);
    const remaining = this.#changedAt + this.#options.growCooldown - now;
    if (remaining > 0) return this.#hold(`${reason}; cooling down for ${formatSeconds(remaining)}`);
    return this.#change(now, Math.min(needed, 2 * this.#target, size.maximum), reason);
  }

  #shrink({ now, size, ready, load }: PoolState): Decision {
    const unknown = [...this.#options.thresholds.keys()].filter((metric) => !load.has(metric));
    if (unknown.length > 0)
      return this.#hold(
        `${formatMetricNames(unknown)} cannot be measured; keeping the current size`,
      );
    if (this.#lowLoadSince === undefined) return this.#hold("load is within the thresholds");
    if (this.#target <= size.minimum)
      return this.#hold("load is low, but the pool is at its minimum size");
    if (ready < this.#target) {
      return this.#hold(`load is low; ${ready} of ${this.#target} ready`);
    }
    const since = Math.max(this.#lowLoadSince, this.#changedAt);
    const remaining = since + this.#options.shrinkCooldown - now;
    if (remaining > 0)
      return this.#hold(`load is low; removing one server in ${formatSeconds(remaining)}`);
    const reducedSize = this.#target - 1;
    const loads = [...load].map(([metric, total]) => formatLoad(total, metric)).join(", ");
    return this.#change(
      now,
      reducedSize,
      `${formatServers(reducedSize)} can handle the load (${loads})`,
    );
  }

  /** Returns whether every metric would stay below its `shrink` threshold with one server fewer. */
  #isLowLoad({ load }: PoolState): boolean {
    const reducedSize = Math.max(1, this.#target - 1);
    return [...this.#options.thresholds].every(([metric, { shrink }]) => {
      const total = load.get(metric);
      return total !== undefined && total / reducedSize < shrink;
    });
  }

  #change(now: number, target: number, reason: string): Decision {
    const change = target > this.#target ? "grow" : "shrink";
    this.#target = target;
    this.#changedAt = now;
    this.#lowLoadSince = undefined;
    return { target, change, reason };
  }

  #hold(reason: string): Decision {
    return { target: this.#target, change: "none", reason };
  }
}

function formatServers(count: number): string {
  return `${count} ${count === 1 ? "server" : "servers"}`;
}

function formatLoad(total: number, metric: Metric): string {
  return `${round(total)} ${formatMetricNames([metric])}`;
}

function formatMetricNames(names: readonly string[]): string {
  return names.join(", ").replaceAll("_", " ");
}

function round(value: number): string {
  return String(Math.round(value * 10) / 10);
}

function formatSeconds(millis: number): string {
  return `${Math.ceil(millis / 1_000)} s`;
}
