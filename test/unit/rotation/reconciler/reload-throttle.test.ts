import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Instant } from "../../../../src/base/units.ts";
import type { ReloadThrottleConfig } from "../../../../src/rotation/config/config.ts";
import { ReloadThrottle } from "../../../../src/rotation/reconciler/reload-throttle.ts";

const config: ReloadThrottleConfig = {
  quiet: 50,
  maxDelay: 500,
  reloadGap: 2_000,
  maxLingering: 3,
  reloadPatience: 30_000,
  retry: [1_000, 30_000],
};

function createThrottle(name = "edge"): ReloadThrottle {
  return new ReloadThrottle(config, name);
}

describe("ReloadThrottle: debounce", () => {
  test("schedules nothing without changes", () => {
    expect(createThrottle().nextRunAt(100)).toBeUndefined();
  });

  test("schedules a reconciliation immediately for the first change after a quiet period, even if more changes follow", () => {
    const throttle = createThrottle();
    throttle.recordChange(1_000);
    throttle.recordChange(1_001);
    expect(throttle.nextRunAt(1_001)).toBe(1_001);
  });

  test.for([
    { title: "a single change waits for the quiet period", changes: [1_020], due: 1_070 },
    { title: "each change restarts the quiet period", changes: [1_020, 1_060, 1_100], due: 1_150 },
    {
      title: "continuous changes wait at most the maximum delay",
      changes: Array.from({ length: 30 }, (_, index) => 1_020 + index * 40),
      due: 1_520,
    },
  ])("debounces after a reconciliation: $title", ({ changes, due }) => {
    const throttle = createThrottle();
    throttle.recordChange(1_000);
    throttle.onRunStart();
    throttle.onRunEnd(1_010, true);
    for (const at of changes) throttle.recordChange(at);
    expect(throttle.nextRunAt(0)).toBe(due);
  });

  test("schedules another reconciliation when a change arrives while one is running", () => {
    const throttle = createThrottle();
    throttle.recordChange(1_000);
    throttle.onRunStart();
    throttle.recordChange(1_005);
    throttle.onRunEnd(1_030, true);
    expect(throttle.nextRunAt(1_030)).toBe(1_055);
  });

  test("retries a failed reconciliation with capped exponential backoff", () => {
    const throttle = createThrottle();
    const delays = Array.from({ length: 7 }, () => {
      throttle.onRunStart();
      throttle.onRunEnd(0, false);
      return throttle.nextRunAt(0);
    });
    expect(delays).toEqual([1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
    throttle.onRunStart();
    throttle.onRunEnd(0, true);
    expect(throttle.nextRunAt(0)).toBeUndefined();
  });

  test("does not delay a new change by the failure backoff", () => {
    const throttle = createThrottle();
    throttle.onRunStart();
    throttle.onRunEnd(0, false);
    throttle.recordChange(10);
    expect(throttle.nextRunAt(10)).toBe(60);
  });
});

describe("ReloadThrottle: reloads", () => {
  test("allows the first reload immediately", () => {
    expect(createThrottle().reloadDelay(0, 0)).toBeUndefined();
  });

  test("delays the next reload by reloadGap plus up to 20% jitter derived from the balancer's name", () => {
    const gaps = ["edge", "inner", "a", "b", "c"].map((name) => {
      const throttle = createThrottle(name);
      throttle.onReloadStart(0);
      throttle.onReloadEnd(true);
      const delay = throttle.reloadDelay(10, 0);
      return delay === undefined ? 0 : delay.at;
    });
    expect(Math.min(...gaps)).toBeGreaterThanOrEqual(2_000);
    expect(Math.max(...gaps)).toBeLessThanOrEqual(2_400);
    expect(new Set(gaps).size).toBe(gaps.length);
  });

  test("doubles the reload gap after each failure, up to the maximum backoff", () => {
    const throttle = createThrottle();
    const gaps = Array.from({ length: 6 }, () => {
      throttle.onReloadStart(0);
      throttle.onReloadEnd(false);
      const delay = throttle.reloadDelay(10, 0);
      return delay === undefined ? 0 : Math.floor(delay.at / 2_000);
    });
    expect(gaps).toEqual([2, 4, 8, 15, 15, 15]);
  });

  test("delays a reload while too many old workers are running, up to a maximum wait", () => {
    const throttle = createThrottle();
    expect(throttle.reloadDelay(0, 2)).toBeUndefined();
    const delay = throttle.reloadDelay(100, 3);
    expect(delay).toEqual({ at: 600, reason: "3 old workers to exit" });
    expect(throttle.reloadDelay(30_000, 3)).toBeUndefined();
  });

  test.for([
    { removeBy: Number.POSITIVE_INFINITY, at: 1_100 },
    { removeBy: 500, at: 500 },
    { removeBy: 150, at: undefined },
  ])(
    "schedules a removal with deadline $removeBy at $at, regardless of the other limits",
    ({ removeBy, at }) => {
      const throttle = createThrottle();
      throttle.stagger = 1_500;
      throttle.recordChange(0, 100);
      for (const startedAt of [0, 100]) {
        throttle.onReloadStart(startedAt);
        throttle.onReloadEnd(false);
      }
      expect(throttle.removalDelay(200, removeBy)?.at).toBe(at);
    },
  );

  test.for([
    { failure: "validation", expected: [1_000, 1_000, 1_000, 1_000, 1_000] },
    { failure: "reload", expected: [1_000, 2_000, 4_000, 5_000, 5_000] },
  ])(
    "shortens the retry backoff for a removal after a failed $failure",
    ({ failure, expected }) => {
      const throttle = createThrottle();
      const delays = expected.map(() => {
        throttle.onRunStart();
        if (failure === "reload") throttle.onReloadEnd(false);
        throttle.onRunEnd(0, false, true);
        return throttle.nextRunAt(0);
      });
      expect(delays).toEqual(expected);
    },
  );

  test("postpones a reload by the balancer's stagger delay", () => {
    const throttle = createThrottle();
    throttle.stagger = 500;
    expect(throttle.reloadDelay(100, 0)).toMatchObject({ at: 600 });
    expect(throttle.reloadDelay(600, 0)).toBeUndefined();
  });
});

/**
 * Simulates a balancer in which every change needs a reload. Returns the start times of the
 * reloads.
 */
function simulateReloads(
  throttle: ReloadThrottle,
  changes: readonly Instant[],
  duration: number,
): Instant[] {
  const reloads: Instant[] = [];
  const waiting = [...changes];
  let isDirty = false;
  let pending = false;
  for (let now = 0; now < 60_000; now += 1) {
    while ((waiting[0] ?? Number.POSITIVE_INFINITY) <= now) {
      waiting.shift();
      throttle.recordChange(now);
      isDirty = true;
    }
    const isDue = (throttle.nextRunAt(now) ?? Number.POSITIVE_INFINITY) <= now;
    if (!isDue && !pending) continue;
    if (isDue) throttle.onRunStart();
    pending = isDirty && throttle.reloadDelay(now, 0) !== undefined;
    if (isDirty && !pending) {
      throttle.onReloadStart(now);
      throttle.onReloadEnd(true);
      reloads.push(now);
      isDirty = false;
    }
    if (isDue) throttle.onRunEnd(now + duration, true);
  }
  expect(isDirty).toBe(false);
  return reloads;
}

describe("ReloadThrottle: storms", () => {
  const bound = 10_000 * 1.2;

  test("reloads at most 3 times for 200 changes in 10 s and applies each within 12 s", async () => {
    const storms = fc.array(fc.integer({ min: 0, max: 10_000 }), {
      minLength: 200,
      maxLength: 200,
    });
    await fc.assert(
      fc.property(storms, fc.string(), (times, name) => {
        const changes = times.toSorted((a, b) => a - b);
        const reloads = simulateReloads(createThrottle(name), changes, 0);
        expect(reloads.length).toBeLessThanOrEqual(3);
        for (const change of changes) {
          const applied = reloads.find((at) => at >= change);
          expect(applied).toBeDefined();
          expect((applied ?? 0) - change).toBeLessThanOrEqual(bound);
        }
      }),
      { numRuns: 30 },
    );
  });

  test("does not rate-limit reloads when changes are infrequent", () => {
    const reloads = simulateReloads(createThrottle(), [0, 3_000, 6_000, 9_000], 0);
    expect(reloads).toEqual([0, 3_000, 6_000, 9_000]);
  });
});
