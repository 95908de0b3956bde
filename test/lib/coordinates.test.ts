import { expect, test } from "vitest";
import { estimatedRtt } from "../../src/lib/members.js";

const here = { vec: [0, 0], height: 0.001, adjustment: 0, error: 1 };
const there = { vec: [0.003, 0.004], height: 0.001, adjustment: 0.001, error: 1 };

test("estimateRtt returns the distance plus heights and adjustments in milliseconds", () => {
  expect(estimatedRtt(here, there)).toBe(8);
});

test("estimateRtt returns undefined for a missing coordinate or mismatched dimensions", () => {
  expect(estimatedRtt(here, undefined)).toBeUndefined();
  expect(estimatedRtt(undefined, there)).toBeUndefined();
  expect(estimatedRtt(here, { ...there, vec: [0.003] })).toBeUndefined();
  expect(estimatedRtt({ ...here, vec: [0] }, there)).toBeUndefined();
});
