import { ratio, type Summary, summarize } from "../statistics.ts";
import type { Candidate } from "./kinds.ts";
import { type Metric, type MetricName, metrics, type Sample, type Target } from "./metrics.ts";

/** All samples of one metric under one condition. */
export interface Row {
  readonly metric: MetricName;
  /** For example `50 agents`. May be empty. */
  readonly condition: string;
  readonly values: Readonly<Record<Candidate, readonly number[]>>;
}

/** A scenario that failed to complete. */
export interface Failure {
  readonly scenario: string;
  readonly reason: string;
}

/** Collects the samples and failures of a benchmark run. */
export class BenchResults {
  readonly failures: Failure[] = [];
  readonly #rows = new Map<string, Row & { readonly values: Record<Candidate, number[]> }>();

  /** `setting` is the condition that all the samples share, such as `50 agents`. */
  add(candidate: Candidate, setting: string, samples: readonly Sample[]): void {
    for (const { metric, value, variant = "" } of samples) {
      const condition = [setting, variant].filter((text) => text !== "").join(", ");
      const key = JSON.stringify([metric, condition]);
      let row = this.#rows.get(key);
      if (row === undefined) {
        row = { metric, condition, values: { serf: [], gossipd: [], floor: [] } };
        this.#rows.set(key, row);
      }
      row.values[candidate].push(value);
    }
  }

  fail(scenario: string, error: unknown): Failure {
    const failure = { scenario, reason: error instanceof Error ? error.message : String(error) };
    this.failures.push(failure);
    return failure;
  }

  /** Returns the rows in the order of {@link metrics}, and in insertion order within a metric. */
  rows(): readonly Row[] {
    const names = Object.keys(metrics);
    const position = ({ metric }: Row): number => names.indexOf(metric);
    return [...this.#rows.values()].sort((a, b) => position(a) - position(b));
  }
}

/** Summary statistics and ratios for one row. */
export interface Comparison {
  readonly serf: Summary | undefined;
  readonly gossipd: Summary | undefined;
  readonly floor: Summary | undefined;
  /** Ratio of gossipd's median to Serf's, or undefined if it cannot be computed. */
  readonly ratioToSerf: number | undefined;
  readonly ratioToFloor: number | undefined;
  /** Whether the target is met. Undefined if there is no target or not enough data. */
  readonly isTargetMet: boolean | undefined;
}

export function compare({ metric, values }: Row): Comparison {
  const { target, checkWorst = false }: Metric = metrics[metric];
  const serf = summarize(values.serf);
  const gossipd = summarize(values.gossipd);
  const floor = summarize(values.floor);
  const base = target?.baseline === "floor" ? floor : serf;
  return {
    serf,
    gossipd,
    floor,
    ratioToSerf: computeRatio("median", gossipd, serf),
    ratioToFloor: computeRatio("median", gossipd, floor),
    isTargetMet:
      target &&
      gossipd &&
      base &&
      meetsTarget(target, gossipd.median, base.median) &&
      (!checkWorst || meetsTarget({ ...target, factor: 1 }, gossipd.max, base.max)),
  };
}

function computeRatio(
  statistic: "median" | "max",
  summary: Summary | undefined,
  base: Summary | undefined,
): number | undefined {
  return summary && base && ratio(summary[statistic], base[statistic]);
}

function meetsTarget({ bound, factor }: Target, value: number, base: number): boolean {
  return bound === "at most" ? value <= base * factor : value >= base * factor;
}
