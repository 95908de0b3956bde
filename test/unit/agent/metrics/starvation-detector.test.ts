import { expect, onTestFinished, test, vi } from "vitest";
import { EventLoopMonitor } from "../../../../src/agent/metrics/event-loop-monitor.ts";
import { StarvationDetector } from "../../../../src/agent/metrics/starvation-detector.ts";
import { startEmbeddedAgent } from "../../../support/agent/embedded-agent.ts";

/** Reports a stall that ends at each of `times`, in seconds since the agent's start. */
function play(times, { how = "paused", hasApplication = false, took = 1_000 } = {}) {
  const clock = { seconds: 0 };
  const warnings = [];
  const log = { warn: (fields) => warnings.push({ at: clock.seconds, ...fields }) };
  const detector = new StarvationDetector({
    log,
    hasApplication,
    now: () => clock.seconds * 1_000,
  });
  for (const [index, time] of times.entries()) {
    clock.seconds = time;
    detector.recordStall({ how, took: index === 1 ? 3_000 : took });
  }
  return { clock, detector, warnings };
}

test.for([
  ["one pause", [100], []],
  ["one burst of pauses", [100, 101, 102, 104, 106], []],
  ["a slow start", [1, 7, 13, 19, 29], []],
  ["pauses that are minutes apart", [100, 200, 300, 400], []],
  ["three pauses in two minutes", [100, 150, 219], [219]],
  ["constant pauses", Array.from({ length: 130 }, (_, i) => 100 + 10 * i), [120, 720, 1_320]],
])("warns only of recurring stalls, given %s", ([, times, expected]) => {
  expect(play(times).warnings.map(({ at }) => at)).toEqual(expected);
});

test.for(["busy", "clock"])("ignores stalls of the kind %s", (how) => {
  const { detector, warnings } = play([100, 110, 120], { how });
  expect(warnings).toEqual([]);
  expect(detector.recent).toBeUndefined();
});

test.for([true, false])("suggests nice only if there is an application: %s", (hasApplication) => {
  const [warning] = play([100, 110, 120], { hasApplication }).warnings;
  expect(warning.fix.includes("nice")).toBe(hasApplication);
});

test.for([true, false])(
  "names the memory limit, with an application or without: %s",
  (hasApplication) => {
    const [warning] = play([100, 110, 120], { hasApplication }).warnings;
    expect(warning.fix).toContain("raise the memory limit");
  },
);

test("reports a starvation for ten minutes after its last stall", () => {
  const { clock, detector } = play([100, 110, 120, 130]);
  clock.seconds = 729;
  expect(detector.recent).toEqual({ ageMillis: 599_000, longestStallMillis: 3_000 });
  clock.seconds = 730;
  expect(detector.recent).toBeUndefined();
});

test("ignores stalls of less than a second", () => {
  expect(play([100, 110, 120, 130], { took: 999 }).warnings).toEqual([]);
});

test("ignores the pauses of an embedded agent, whose program may make blocking calls", async () => {
  const recordTimer = vi.spyOn(EventLoopMonitor.prototype, "recordTimer").mockReturnValue("paused");
  const recordStall = vi.spyOn(StarvationDetector.prototype, "recordStall");
  onTestFinished(() => void vi.restoreAllMocks());
  await startEmbeddedAgent();
  await expect.poll(() => recordTimer.mock.calls.length).toBeGreaterThan(0);
  expect(recordStall).not.toHaveBeenCalled();
});
