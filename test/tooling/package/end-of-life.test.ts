import { expect, test } from "vitest";
import { getEndOfLifeWarning } from "../../../scripts/package/end-of-life.ts";

test.for([
  ["26.1.0", "2029-04-30T23:59Z", undefined],
  ["26.1.0", "2029-05-01", expect.stringContaining("reached end-of-life on 2029-04-30")],
  ["99.0.0", "2027-01-01", expect.stringContaining("is unknown")],
] as const)("checks whether Node.js %s is supported on %s", ([version, date, warning]) => {
  expect(getEndOfLifeWarning(version, new Date(date))).toEqual(warning);
});
