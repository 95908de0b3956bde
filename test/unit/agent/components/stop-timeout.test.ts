import { expect, test } from "vitest";
import {
  computeReloadWait,
  computeShutdownGracePeriod,
} from "../../../../src/agent/components/supervised-app.js";

test.for([
  { spent: 0, stopTimeout: 0, time: 7_000 },
  { spent: 2_500, stopTimeout: 0, time: 4_500 },
  { spent: 6_000, stopTimeout: 0, time: 3_000 },
  { spent: 60_000, stopTimeout: 0, time: 3_000 },
  { spent: 6_000, stopTimeout: 30_000, time: 30_000 },
])(
  "after a drain of $spent ms with a stop_timeout of $stopTimeout ms, gives the application $time ms to stop",
  ({ stopTimeout, spent, time }) => {
    expect(computeShutdownGracePeriod({ stopTimeout }, spent)).toBe(time);
  },
);

test.for([
  { spent: 0, stopTimeout: 0, time: 2_000 },
  { spent: 3_500, stopTimeout: 0, time: 500 },
  { spent: 6_000, stopTimeout: 0, time: 0 },
  { spent: 6_000, stopTimeout: 30_000, time: 2_000 },
])(
  "after a drain of $spent ms with a stop_timeout of $stopTimeout ms, waits up to $time ms for a reload",
  ({ stopTimeout, spent, time }) => {
    expect(computeReloadWait({ stopTimeout }, spent)).toBe(time);
  },
);
