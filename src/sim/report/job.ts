import type { Millis } from "../../base/units.js";
import type { profiles } from "../../swim/config.js";
import type { Scenario } from "../engine/scenario/run.js";
import type { SizeSummary } from "../engine/scenario/summary.js";

export type ProfileName = keyof typeof profiles;

/** What differs between the groups that are compared. */
export type Size = Pick<
  Scenario,
  "nodes" | "killed" | "hostsLost" | "leaving" | "stalled" | "start"
>;

/** What is to be simulated: each size with each seed. */
export interface Job {
  /** The profile is named, so that the command needs nothing of the core. */
  readonly common: Omit<Scenario, keyof Size | "seed" | "timing"> & {
    readonly profile: ProfileName;
  };
  readonly sizes: readonly Size[];
  readonly seeds: readonly [number, ...number[]];
}

/** All that was measured of one size: times in milliseconds, traffic per member and second. */
export interface SizeResult extends SizeSummary {
  readonly scenario: Job["common"] & Size;
  readonly cost: Cost;
}

/** What the simulation itself took, over all runs of a size. */
interface Cost {
  readonly cpu: Millis;
  /** The most that the process had; what runs before it left behind is part of it. */
  readonly memoryBytes: number;
}

/** What the worker says. */
export type WorkerMessage =
  | ({ readonly kind: "progress" } & JobProgress)
  | { readonly kind: "result"; readonly results: readonly SizeResult[] };

export interface JobProgress {
  /** The share of all that is done, 0 to 1. */
  readonly done: number;
  /** What is being run. */
  readonly nodes: number;
  readonly seed: number;
}
