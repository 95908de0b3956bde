import { appendFileSync } from "node:fs";
import type { ScenarioResult } from "../../../bench/docker/results.ts";

/** Records a row of the table that is printed at the end of the run. */
export function recordResult(result: ScenarioResult): void {
  const file = process.env.DOCKER_RESULTS;
  if (file !== undefined) appendFileSync(file, `${JSON.stringify(result)}\n`);
}

/** Returns the request counts of a load report. */
export function countRequests(report: {
  readonly lost: readonly unknown[];
  readonly total: number;
}): { lost: number; total: number } {
  return { lost: report.lost.length, total: report.total };
}
