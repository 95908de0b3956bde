import { parentPort, workerData } from "node:worker_threads";
import { runPlan } from "../test/support/trial/comparison.js";
import { generateOutagePlan } from "../test/support/trial/outage-plan.js";
import { generatePlan } from "../test/support/trial/plan.js";
import { formatFailureReport } from "../test/support/trial/report.js";

/** The result of simulating one seed. */
export interface SeedResult {
  readonly seed: number;
  /** Digest of the run's history. */
  readonly digest: string;
  /**
   * The violated invariant, the minimised steps and the replay command. Undefined if the seed
   * passed.
   */
  readonly failure: string | undefined;
}

parentPort?.on("message", (seed: number) => {
  const { compare } = workerData as { readonly compare: boolean };
  const plan = compare ? generateOutagePlan(seed) : generatePlan(seed);
  const { digest, failure } = runPlan(plan);
  const result: SeedResult = {
    seed,
    digest,
    failure: failure === undefined ? undefined : formatFailureReport(plan, failure),
  };
  parentPort?.postMessage(result);
});
