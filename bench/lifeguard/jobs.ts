import {
  type Anomaly,
  type DetectionLatency,
  type IntervalCell,
  type IntervalCounts,
  type LifeguardConfiguration,
  paperCells,
  runInterval,
  runThreshold,
} from "./experiment.ts";

/** One simulated run. */
export interface Job {
  readonly configuration: ConfigurationName;
  readonly anomaly: Anomaly;
  /** A cell without an interval selects the Threshold experiment. */
  readonly cell: Omit<IntervalCell, "interval"> & { readonly interval?: number };
  readonly seed: number;
}

export interface JobResult {
  readonly job: Job;
  readonly counts: IntervalCounts | undefined;
  readonly detections: readonly (DetectionLatency | null)[] | undefined;
}

const features = (probe: boolean, suspicion: boolean, buddy: boolean) => ({
  probe,
  suspicion,
  buddy,
});
const paper = { isolation: false, alpha: 5, beta: 6 } as const;
const lifeguard = { ...paper, features: features(true, true, true) } as const;

/**
 * The paper's five configurations, plus variants with gossipd's extensions and lower values of α.
 */
const configurations = {
  SWIM: { ...paper, features: features(false, false, false) },
  "LHA-Probe": { ...paper, features: features(true, false, false) },
  "LHA-Suspicion": { ...paper, features: features(false, true, false) },
  "Buddy System": { ...paper, features: features(false, false, true) },
  Lifeguard: lifeguard,
  "Lifeguard + isolation": { ...lifeguard, isolation: true },
  "Lifeguard, α 4": { ...lifeguard, alpha: 4 },
  "Lifeguard + isolation, α 4": { ...lifeguard, isolation: true, alpha: 4 },
  "Lifeguard, α 2": { ...lifeguard, alpha: 2 },
  "Lifeguard + isolation, α 2": { ...lifeguard, isolation: true, alpha: 2 },
} as const satisfies Record<string, LifeguardConfiguration>;

export type ConfigurationName = keyof typeof configurations;

export const configurationNames = Object.keys(configurations) as ConfigurationName[];

/** A reduced parameter set for a quick run. `--full` uses the paper's. */
const quickCells = {
  concurrent: [4, 16, 32],
  duration: [2_048, 8_192, 16_384],
  interval: [64, 1_024, 4_096],
} as const;

/** Shorter anomalies are not detected, so the Threshold experiment skips them. */
const minThresholdDuration = 16_384;

export function createJobs(options: {
  readonly full: boolean;
  readonly anomalies: readonly Anomaly[];
  readonly configurations: readonly ConfigurationName[];
  readonly seed: number;
}): Job[] {
  const { anomalies, configurations: names, full, seed } = options;
  const cells = full ? paperCells : quickCells;
  const jobs: Job[] = [];
  for (const concurrent of cells.concurrent) {
    for (const duration of cells.duration) {
      const intervals: (number | undefined)[] = [...cells.interval];
      if (duration >= minThresholdDuration) intervals.push(undefined);
      for (const interval of intervals) {
        const cell =
          interval === undefined ? { concurrent, duration } : { concurrent, duration, interval };
        // Interleave the configurations, so that an interrupted run still has comparable results
        // for each.
        for (const anomaly of anomalies) {
          for (const configuration of names) jobs.push({ configuration, anomaly, cell, seed });
        }
      }
    }
  }
  return jobs;
}

export function jobKey({ anomaly, cell, configuration, seed }: Job): string {
  return [configuration, anomaly, cell.concurrent, cell.duration, cell.interval, seed].join("/");
}

export function runJob(job: Job): JobResult {
  const { anomaly, cell, seed } = job;
  const { concurrent, duration, interval } = cell;
  const configuration = configurations[job.configuration];
  if (interval === undefined) {
    const detections = runThreshold(configuration, anomaly, cell, seed);
    return { job, counts: undefined, detections: detections.map((latency) => latency ?? null) };
  }
  const counts = runInterval(configuration, anomaly, { concurrent, duration, interval }, seed);
  return { job, counts, detections: undefined };
}
