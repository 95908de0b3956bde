import { parentPort } from "node:worker_threads";
import { generatePlan } from "../test/support/trial/plan.js";
import { formatFailureReport } from "../test/support/trial/report.js";
import { runTrial } from "../test/support/trial/trial.js";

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
  const plan = generatePlan(seed);
  const { digest, failure } = runTrial(plan);
  const result: SeedResult = {
    seed,
    digest,
    failure: failure === undefined ? undefined : formatFailureReport(plan, failure),
  };
  parentPort?.postMessage(result);
});
