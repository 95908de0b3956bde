import { expect, test } from "vitest";
import { minimise } from "./trial/report.js";

const steps = Array.from({ length: 20 }, (_, index) => index);

test.for([{ culprits: [7] }, { culprits: [0, 19] }, { culprits: [3, 4, 11] }, { culprits: [] }])(
  "minimises 20 steps to the failing steps $culprits",
  ({ culprits }) => {
    const fails = (kept: readonly number[]): boolean => culprits.every((one) => kept.includes(one));
    expect(minimise(steps, fails)).toEqual(culprits);
  },
);

test("stops at its budget and returns a subset that still fails", () => {
  let asked = 0;
  const found = minimise(
    steps,
    (kept) => {
      asked += 1;
      return kept.length > 1 && kept.includes(3) && kept.includes(17);
    },
    6,
  );
  expect(asked).toBe(6);
  expect(found).toEqual(expect.arrayContaining([3, 17]));
});
