import type { BenchCluster } from "./bench-cluster.ts";
import type { Candidate } from "./kinds.ts";
import type { Sample } from "./metrics.ts";

/** A scenario that measures individual processes. It interleaves the candidates itself. */
export interface SingleAgentScenario {
  readonly name: string;
  /** Timeout for the whole scenario, in ms. */
  readonly timeout: number;
  run(rounds: number, record: RecordSamples): Promise<void>;
}

/** Records samples for one candidate. */
type RecordSamples = (candidate: Candidate, samples: readonly Sample[]) => void;

/** A scenario that runs on a converged cluster and leaves it converged. */
export interface ClusterScenario {
  readonly name: string;
  readonly timeout: number;
  /** The scenario is skipped for smaller clusters. */
  readonly minAgents?: number;
  /**
   * Restricts a slow scenario to the first round, or to the first round with the largest cluster.
   */
  readonly onlyIn?: "first round" | "largest cluster";
  /** Samples that were already recorded are kept if the scenario fails later. */
  run(cluster: BenchCluster, record: (samples: readonly Sample[]) => void): Promise<void>;
}
