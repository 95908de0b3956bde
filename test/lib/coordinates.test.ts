import { expect, test } from "vitest";
import { estimateRtt } from "../../src/lib/members.js";

const here = { vec: [0, 0], height: 0.001, adjustment: 0, error: 1 };
const there = { vec: [0.003, 0.004], height: 0.001, adjustment: 0.001, error: 1 };

test("estimateRtt returns the distance plus heights and adjustments in milliseconds", () => {
  expect(estimateRtt(here, there)).toBe(8);
});

test("estimateRtt returns undefined for a missing coordinate or mismatched dimensions", () => {
  expect(estimateRtt(here, undefined)).toBeUndefined();
  expect(estimateRtt(undefined, there)).toBeUndefined();
  expect(estimateRtt(here, { ...there, vec: [0.003] })).toBeUndefined();
  expect(estimateRtt({ ...here, vec: [0] }, there)).toBeUndefined();
});
