import { describe, expect, test } from "vitest";
import {
  closeTimeout,
  computeLeaveDelay,
  computeReloadWait,
  defaultDrainTimeout,
  maxAbortWait,
} from "../../../../src/agent/components/stop-budget.ts";

const defaults = { drainTimeout: undefined, stopDelay: 0 };

test.for([
  { spent: 0, time: 7_000 },
  { spent: 2_500, time: 4_500 },
  { spent: 6_000, time: 3_000 },
  { spent: 7_000, time: 2_000 },
  { spent: 60_000, time: 0 },
  { spent: 60_000, drainTimeout: 60_000, time: 3_000 },
  { spent: 20_000, stopDelay: 20_000, time: 3_000 },
])(
  "after a drain of $spent ms, the leave waits up to $time ms for the application",
  ({ spent, time, ...settings }) => {
    expect(computeLeaveDelay({ ...defaults, ...settings }, spent)).toBe(time);
  },
);

test.for([
  { spent: 0, stopTimeout: undefined, time: 2_000 },
  { spent: 3_500, stopTimeout: undefined, time: 500 },
  { spent: 6_000, stopTimeout: undefined, time: 0 },
  { spent: 6_000, stopTimeout: 30_000, time: 2_000 },
])(
  "after a drain of $spent ms with a stop_timeout of $stopTimeout ms, waits up to $time ms for a reload",
  ({ stopTimeout, spent, time }) => {
    expect(computeReloadWait({ stopTimeout }, spent)).toBe(time);
  },
);

describe("within Docker's default grace period", () => {
  const gracePeriod = 10_000;
  /** Serf's propagation delay of 1 s, and the two broadcasts before it. */
  const leaveDuration = 2_000;

  const getSignalTime = (drain) => drain + computeReloadWait({ stopTimeout: undefined }, drain);
  const getOverdueTime = (drain) =>
    getSignalTime(drain) + computeLeaveDelay(defaults, getSignalTime(drain));

  test("the leave ends after the longest drain if the application exits at once", () => {
    const longestDrain = defaultDrainTimeout + closeTimeout;
    expect(getSignalTime(longestDrain) + leaveDuration).toBeLessThan(gracePeriod);
  });

  test.for([0, 2_000, 3_000, 4_000])(
    "the leave ends after a drain of %i ms, a slow reload and a hung application",
    (drain) => {
      expect(getOverdueTime(drain) + leaveDuration).toBeLessThan(gracePeriod);
    },
  );

  test("the leave is broadcast after a whole drain, a slow reload and a hung application", () => {
    expect(getOverdueTime(defaultDrainTimeout)).toBeLessThan(gracePeriod);
  });

  test.for([0, closeTimeout, closeTimeout + maxAbortWait])(
    "the leave is broadcast within 9 s if the stop signal comes %i ms after a whole drain",
    (overrun) => {
      expect(getOverdueTime(defaultDrainTimeout + overrun)).toBeLessThanOrEqual(9_000);
    },
  );
});
