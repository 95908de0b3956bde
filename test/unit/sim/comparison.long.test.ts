import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { runPlan } from "../../support/trial/comparison.ts";
import { generateOutagePlan } from "../../support/trial/outage-plan.ts";
import { formatFailureReport } from "../../support/trial/report.ts";

const { SEED } = process.env;
const defaultSeeds = Array.from({ length: 60 }, (_, index) => index + 1);

test("random outages end no worse with the extensions than without them", () => {
  for (const seed of SEED === undefined ? defaultSeeds : [Number(SEED)]) {
    const plan = generateOutagePlan(seed);
    const { failure } = runPlan(plan);
    if (failure !== undefined) expect.fail(formatFailureReport(plan, failure));
  }
});

test("reports a revival if rejoins are not verified", () => {
  const findsRevival = defaultSeeds.map(generateOutagePlan).some((plan) => {
    const settings = { ...plan.settings, isolation: false, verifyRejoins: false };
    return runPlan({ ...plan, settings }).failure?.rule === "stale claims revive no member";
  });
  expect(findsRevival).toBe(true);
});

test("accepts a split that also happens without the extensions", () => {
  const plan = generateOutagePlan(1);
  const outcome = runPlan({
    ...plan,
    nodes: plan.nodes.map((node) => ({ ...node, seedless: true, snapshot: false })),
    steps: [{ kind: "leave", node: 1, comeback: "same", begin: seconds(15), end: seconds(30) }],
    trouble: seconds(30),
  });
  expect(outcome).toMatchObject({ neededOperator: true, failure: undefined });
});
