import type { Millis } from "../../base/units.ts";
import type { timingProfiles } from "../../swim/config.ts";
import type { Scenario } from "../engine/scenario/run.ts";
import type { ClusterSizeSummary } from "../engine/scenario/summary.ts";

export type ProfileName = keyof typeof timingProfiles;

/** The parameters that differ between the compared clusters. */
export type PerClusterScenarioParams = Pick<
  Scenario,
  "nodes" | "killed" | "hostsLost" | "leaving" | "stalled" | "start"
>;

/** A simulation job, which runs every size with every seed. */
export interface SimulationJob {
  /** The profile is passed by name, so that the CLI need not import the core. */
  readonly common: Omit<Scenario, keyof PerClusterScenarioParams | "seed" | "timing"> & {
    readonly profile: ProfileName;
  };
  readonly sizes: readonly PerClusterScenarioParams[];
  readonly seeds: readonly [number, ...number[]];
}

/**
 * The measurements for one cluster size. Times are in milliseconds, and traffic rates are per
 * member per second.
 */
export interface ClusterSizeResult extends ClusterSizeSummary {
  readonly scenario: SimulationJob["common"] & PerClusterScenarioParams;
  readonly cost: SimulationCost;
}

/** Resources used by the simulator over all runs of one size. */
interface SimulationCost {
  readonly cpu: Millis;
  /** Peak RSS of the process, including memory left over from earlier runs. */
  readonly memoryBytes: number;
}

/** A message from the worker thread. */
export type WorkerMessage =
  | ({ readonly kind: "progress" } & JobProgress)
  | { readonly kind: "result"; readonly results: readonly ClusterSizeResult[] };

export interface JobProgress {
  /** Completed fraction of the job, from 0 to 1. */
  readonly done: number;
  /** Cluster size and seed of the current run. */
  readonly nodes: number;
  readonly seed: number;
}
