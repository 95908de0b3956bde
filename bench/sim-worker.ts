import { parentPort } from "node:worker_threads";
import { drawPlan } from "#trial/plan.js";
import { explain } from "#trial/report.js";
import { simulate } from "#trial/trial.js";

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
  const plan = drawPlan(seed);
  const { digest, failure } = simulate(plan);
  const result: SeedResult = {
    seed,
    digest,
    failure: failure === undefined ? undefined : explain(plan, failure),
  };
  parentPort?.postMessage(result);
});
