import { expect, test } from "vitest";
import { TimerQueue } from "../../../src/base/time/timers.ts";
import { CoalesceWindow } from "../../../src/serf/member-event-coalescer.ts";

/**
 * Returns the flush times for changes at `times`. The default periods are 3 s in total and 1 s of
 * quiescence.
 */
function flushTimes(times: readonly number[], periods = { coalesce: 3_000, quiescent: 1_000 }) {
  const timers = new TimerQueue();
  const flushed: number[] = [];
  const window = new CoalesceWindow(timers, periods, (now) => flushed.push(now));
  const runUntil = (end: number): void => {
    for (let due = timers.deadline(); due !== undefined && due < end; due = timers.deadline()) {
      timers.runDue(due);
    }
  };
  for (const time of times) {
    runUntil(time);
    window.extend(time);
  }
  runUntil(Number.POSITIVE_INFINITY);
  return flushed;
}

test.for([
  { times: [0], flushed: [1_000] },
  { times: [0, 900], flushed: [1_900] },
  { times: [0, 900, 1_800, 2_700], flushed: [3_000] },
  { times: [0, 1_001], flushed: [1_000, 2_001] },
  { times: [0, 900, 1_800, 2_700, 3_500], flushed: [3_000, 4_500] },
  { times: [0, 1_000, 2_000, 3_000], flushed: [3_000] },
])("coalesces changes at $times ms into flushes at $flushed ms", ({ times, flushed }) => {
  // A change exactly at the deadline still belongs to the window.
  expect(flushTimes(times)).toEqual(flushed);
});

test("flushes every change immediately if the coalesce period is 0", () => {
  expect(flushTimes([0, 5, 5], { coalesce: 0, quiescent: 1_000 })).toEqual([0, 5, 5]);
});

test("flushes once and leaves no timers behind when the coalescing window is closed early", () => {
  const timers = new TimerQueue();
  const flushed: number[] = [];
  const periods = { coalesce: 3_000, quiescent: 1_000 };
  const window = new CoalesceWindow(timers, periods, (now) => flushed.push(now));
  for (let now = 0; now < 500; now += 1) {
    window.extend(now);
    window.close(now);
  }
  window.close(500);
  expect(flushed).toHaveLength(500);
  timers.runDue(10_000);
  expect(flushed).toHaveLength(500);
  expect(timers.deadline()).toBeUndefined();
});
