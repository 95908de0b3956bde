import { describe, expect, test } from "vitest";
import {
  type IntervalCell,
  type LifeguardConfiguration,
  runInterval,
  runThreshold,
} from "../../../bench/lifeguard/experiment.ts";

/** The paper uses 128 members. A quarter of that shows the same effects in seconds. */
const size = 32;

const swim: LifeguardConfiguration = {
  features: { probe: false, suspicion: false, buddy: false },
  isolation: false,
  alpha: 5,
  beta: 6,
};
const lifeguard = { ...swim, features: { probe: true, suspicion: true, buddy: true } };

/** Each test takes a few seconds, and much longer on a busy machine. */
const testOptions = { timeout: 120_000 };

const longBlocks: IntervalCell = { concurrent: 6, duration: 16_384, interval: 16 };

describe("repeatedly blocked members", () => {
  test(
    "Lifeguard produces less than a twentieth of SWIM's false positives when members block repeatedly (SEED=1)",
    testOptions,
    () => {
      const [baseline, improved] = [swim, lifeguard].map(
        (configuration) => runInterval(configuration, "hang", longBlocks, 1, size).fp,
      );
      expect(baseline).toBeGreaterThan(20);
      expect(improved).toBeLessThan((baseline ?? 0) / 20);
    },
  );

  test(
    "isolation detection cuts false positives tenfold with few extra messages (SEED=1)",
    testOptions,
    () => {
      const cell: IntervalCell = { concurrent: 8, duration: 32_768, interval: 64 };
      const [baseline, improved] = [false, true].map((isolation) =>
        runInterval({ ...lifeguard, isolation }, "block", cell, 1, size),
      );
      expect(baseline?.fp).toBeGreaterThan(50);
      expect(improved?.fp).toBeLessThan((baseline?.fp ?? 0) / 10);
      expect(improved?.messages).toBeLessThan(1.1 * (baseline?.messages ?? 0));
    },
  );

  test(
    "rapidly flapping members cause no false positives with Lifeguard (SEED=1)",
    testOptions,
    () => {
      const flapStorm: IntervalCell = { concurrent: 8, duration: 2_048, interval: 1 };
      expect(runInterval(lifeguard, "block", flapStorm, 1, size)).toMatchObject({ fp: 0 });
    },
  );
});

test("repeatedly paused members cause no false positives, even without Lifeguard (SEED=1)", () => {
  expect(runInterval(swim, "pause", longBlocks, 1, size)).toMatchObject({ fp: 0 });
});

test("isolation detection does not delay the detection of unresponsive members (SEED=1)", () => {
  const cell = { concurrent: 3, duration: 40_000 };
  const [baseline, improved] = [false, true].map((isolation) =>
    runThreshold({ ...lifeguard, isolation }, "block", cell, 1, size),
  );
  expect(baseline).toHaveLength(3);
  for (const detection of baseline ?? []) {
    expect(detection?.first).toBeGreaterThan(5_000);
    expect(detection?.full).toBeLessThan(30_000);
  }
  // Which member is probed first is random, so only the totals of the two runs are comparable.
  const [before, after] = [baseline, improved].map((detections) =>
    detections.reduce((sum, detection) => sum + (detection?.full ?? Number.NaN), 0),
  );
  expect(after).toBeLessThan(1.1 * before);
});
