import type { Sample } from "./figures.js";
import type { Group } from "./group.js";
import type { Candidate } from "./kinds.js";

/** A scenario that measures individual processes. It interleaves the candidates itself. */
export interface LoneScenario {
  readonly name: string;
  /** Timeout for the whole scenario, in ms. */
  readonly limit: number;
  run(rounds: number, note: Note): Promise<void>;
}

/** Records samples for one candidate. */
type Note = (candidate: Candidate, samples: readonly Sample[]) => void;

/** A scenario that runs on a converged cluster and leaves it converged. */
export interface GroupScenario {
  readonly name: string;
  readonly limit: number;
  /** The scenario is skipped for smaller clusters. */
  readonly leastAgents?: number;
  /**
   * Restricts a slow scenario to the first round, or to the first round with the largest cluster.
   */
  readonly sparing?: "first round" | "largest group";
  /** Samples that were already recorded are kept if the scenario fails later. */
  run(group: Group, note: (samples: readonly Sample[]) => void): Promise<void>;
}
