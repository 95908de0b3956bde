import { describe, expect, test } from "vitest";
import { countFalseFailures, falseFailureCases } from "../../../bench/detection/false-failures.ts";
import { seconds } from "../../../src/base/units.ts";
import { seeds } from "../../support/seeds.ts";

// `npm run bench:refusal` runs the same cases with 200 seeds.

describe.for([2, 4, 8])("in a cluster of %i members", (members) => {
  test.for(falseFailureCases.filter(({ isTolerated }) => isTolerated))(
    "no handler sees a failure for the fault $title",
    ({ scenario }) => {
      const options = { members, scenario, extensions: true, duration: seconds(35) };
      expect(countFalseFailures(options, seeds(4)).events).toBe(0);
    },
  );
});

test("longer faults and packet loss cause no more false failures than without the extensions", () => {
  const [enabled, disabled] = [true, false].map((extensions) =>
    falseFailureCases
      .filter(({ isTolerated }) => !isTolerated)
      .map((testCase) => countFalseFailures({ ...testCase, members: 5, extensions }, seeds(5)))
      .reduce((sum, { runs }) => sum + runs, 0),
  );
  expect(disabled).toBeGreaterThan(0);
  expect(enabled).toBeLessThanOrEqual(disabled as number);
});
