import { readFileSync } from "node:fs";
import type { TrialPlan } from "../sim/trial/plan.js";

/** A plan of test/fixtures/plans, as `npm run sim -- --seed N --save FILE` writes them. */
export function planNamed(name: string): TrialPlan {
  const file = new URL(`../fixtures/plans/${name}.json`, import.meta.url);
  return JSON.parse(readFileSync(file, "utf8")) as TrialPlan;
}
