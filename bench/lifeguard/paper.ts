import type { ConfigurationName } from "./jobs.ts";

/** Totals that the paper reports over its 4,320 runs (ten per combination). */
interface PaperFigures {
  readonly fp: number;
  readonly fpMinus: number;
  /** In millions. */
  readonly messages: number;
  readonly gibibytes: number;
}

/** From Tables IV and VI of the Lifeguard paper. */
export const paperFigures: Partial<Record<ConfigurationName, PaperFigures>> = {
  SWIM: { fp: 339_002, fpMinus: 1_326, messages: 435.33, gibibytes: 149.15 },
  "LHA-Probe": { fp: 229_574, fpMinus: 436, messages: 428.62, gibibytes: 134.28 },
  "LHA-Suspicion": { fp: 10_174, fpMinus: 89, messages: 484.55, gibibytes: 158.87 },
  "Buddy System": { fp: 318_935, fpMinus: 591, messages: 435.62, gibibytes: 147.67 },
  Lifeguard: { fp: 5_193, fpMinus: 25, messages: 481.42, gibibytes: 146.13 },
};

/** Number of runs that {@link paperFigures} sums over. */
export const paperRuns = 4_320;
