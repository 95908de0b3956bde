import { expect, test } from "vitest";
import { estimateRtt } from "../../../src/lib/members.ts";

const origin = { vec: [0, 0], height: 0.001, adjustment: 0, error: 1 };
const remote = { vec: [0.003, 0.004], height: 0.001, adjustment: 0.001, error: 1 };

test("estimateRtt returns the distance plus heights and adjustments in milliseconds", () => {
  expect(estimateRtt(origin, remote)).toBe(8);
});

test("estimateRtt returns undefined for a missing coordinate or mismatched dimensions", () => {
  expect(estimateRtt(origin, undefined)).toBeUndefined();
  expect(estimateRtt(undefined, remote)).toBeUndefined();
  expect(estimateRtt(origin, { ...remote, vec: [0.003] })).toBeUndefined();
  expect(estimateRtt({ ...origin, vec: [0] }, remote)).toBeUndefined();
});
