import { readFileSync } from "node:fs";
import type { TrialPlan } from "../trial/plan.ts";

/**
 * Loads a plan from test/fixtures/plans. Plans are written by `npm run sim -- --seed N --save
 * FILE`.
 */
export function loadPlanFixture(name: string): TrialPlan {
  const file = new URL(`../../fixtures/plans/${name}.json`, import.meta.url);
  return JSON.parse(readFileSync(file, "utf8")) as TrialPlan;
}
