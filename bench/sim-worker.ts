import { parentPort, workerData } from "node:worker_threads";
import { runPlan } from "../test/support/trial/comparison.ts";
import { generateOutagePlan } from "../test/support/trial/outage-plan.ts";
import { generatePlan } from "../test/support/trial/plan.ts";
import { formatFailureReport } from "../test/support/trial/report.ts";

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
