import { expect, test } from "vitest";
import { minutes } from "../../../src/base/units.ts";
import { SwimCounters } from "../../../src/swim/counters.ts";

test("starts every counter at zero", () => {
  expect(JSON.stringify(new SwimCounters())).not.toMatch(/:[1-9]/);
});

test("counts key mismatches of the last five minutes", () => {
  const { recentKeyMismatches } = new SwimCounters();
  recentKeyMismatches.record(0);
  expect([minutes(5) - 1, minutes(5)].map((now) => recentKeyMismatches.getCount(now))).toEqual([
    1, 0,
  ]);
});
