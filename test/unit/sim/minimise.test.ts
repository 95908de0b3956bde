import { expect, test } from "vitest";
import { minimise } from "../../support/trial/report.ts";

const steps = Array.from({ length: 20 }, (_, index) => index);

test.for([{ culprits: [7] }, { culprits: [0, 19] }, { culprits: [3, 4, 11] }, { culprits: [] }])(
  "shrinks a failing 20-step fault plan to the steps that cause the failure: $culprits",
  ({ culprits }) => {
    const fails = (kept: readonly number[]): boolean =>
      culprits.every((step) => kept.includes(step));
    expect(minimise(steps, fails)).toEqual(culprits);
  },
);

test("stops minimising when its budget is exhausted and returns a subset of steps that still fails", () => {
  let calls = 0;
  const result = minimise(
    steps,
    (kept) => {
      calls += 1;
      return kept.length > 1 && kept.includes(3) && kept.includes(17);
    },
    6,
  );
  expect(calls).toBe(6);
  expect(result).toEqual(expect.arrayContaining([3, 17]));
});
