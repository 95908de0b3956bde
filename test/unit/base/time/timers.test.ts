import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { TimerQueue } from "../../../../src/base/time/timers.ts";

/**
 * Schedules a timer for each of `instants`. Returns an array that collects the index of each timer
 * as it fires.
 */
function schedule(queue: TimerQueue, instants: readonly number[]): number[] {
  const called: number[] = [];
  for (const [index, when] of instants.entries()) queue.at(when, () => called.push(index));
  return called;
}

describe("TimerQueue", () => {
  test("runs timers in time order and only when they are due", () => {
    const queue = new TimerQueue();
    const called = schedule(queue, [30, 10, 20]);
    expect(queue.deadline()).toBe(10);
    queue.runDue(9.9);
    expect(called).toEqual([]);
    queue.runDue(20);
    expect(called).toEqual([1, 2]);
    expect(queue.deadline()).toBe(30);
    queue.runDue(1_000);
    expect(called).toEqual([1, 2, 0]);
    expect(queue.deadline()).toBeUndefined();
  });

  test("runs timers with the same due time in scheduling order", () => {
    const queue = new TimerQueue();
    const called = schedule(queue, new Array<number>(50).fill(7));
    queue.runDue(7);
    expect(called).toEqual(Array.from({ length: 50 }, (_, index) => index));
  });

  test("passes the current time, not the scheduled time, to the callback", () => {
    const queue = new TimerQueue();
    const times: number[] = [];
    queue.at(10, (now) => times.push(now));
    queue.runDue(25);
    expect(times).toEqual([25]);
  });

  test("runs a timer scheduled by a callback in the same pass if it is due", () => {
    const queue = new TimerQueue();
    const called: string[] = [];
    queue.at(10, (now) => {
      called.push("first");
      queue.at(now, () => called.push("due"));
      queue.at(now + 1, () => called.push("later"));
      queue.at(5, () => called.push("overdue"));
    });
    queue.at(10, () => called.push("second"));
    queue.runDue(10);
    expect(called).toEqual(["first", "overdue", "second", "due"]);
    expect(queue.deadline()).toBe(11);
  });

  test("matches a sorted-list model for any sequence of operations", async () => {
    const step = fc.oneof(fc.record({ at: fc.nat(100) }), fc.record({ run: fc.nat(120) }));
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
        const queue = new TimerQueue();
        const called: number[] = [];
        const expected: number[] = [];
        let pending: { when: number; order: number }[] = [];
        for (const [order, operation] of steps.entries()) {
          if ("at" in operation) {
            queue.at(operation.at, () => called.push(order));
            pending.push({ when: operation.at, order });
          } else {
            queue.runDue(operation.run);
            const due = pending.filter(({ when }) => when <= operation.run);
            pending = pending.filter(({ when }) => when > operation.run);
            due.sort((a, b) => a.when - b.when || a.order - b.order);
            expected.push(...due.map(({ order: index }) => index));
          }
          expect(queue.deadline()).toBe(
            pending.length === 0 ? undefined : Math.min(...pending.map(({ when }) => when)),
          );
        }
        expect(called).toEqual(expected);
      }),
      { numRuns: 300 },
    );
  });
});

describe("TimerQueue.cancellableAt", () => {
  test("runs the remaining timers in order after arbitrary cancellations", async () => {
    const timer = fc.record({ when: fc.nat(20), cancelAt: fc.option(fc.nat(25)) });
    await fc.assert(
      fc.property(fc.array(timer, { maxLength: 200, size: "max" }), (timers) => {
        const queue = new TimerQueue();
        const called: number[] = [];
        const cancels = timers.map(({ when }, index) =>
          queue.cancellableAt(when, () => called.push(index)),
        );
        for (let now = 0; now <= 25; now += 1) {
          for (const [index, { cancelAt }] of timers.entries()) {
            if (cancelAt !== null && cancelAt <= now) cancels[index]?.();
          }
          queue.runDue(now);
        }
        const expected = [...timers.entries()]
          .filter(([, { cancelAt, when }]) => cancelAt === null || cancelAt > when)
          .sort(([, a], [, b]) => a.when - b.when);
        expect(called).toEqual(expected.map(([index]) => index));
        expect(queue.length).toBe(0);
      }),
    );
  });

  test("does not accumulate cancelled timers", () => {
    const queue = new TimerQueue();
    for (let count = 0; count < 10_000; count += 1) queue.cancellableAt(1e9, () => {})();
    expect(queue.length).toBeLessThan(20);
  });
});
