import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DeadlineQueue } from "../../../../src/base/time/deadline-queue.ts";

test("pops items in time order, and in insertion order for equal times", async () => {
  const times = fc.array(fc.integer({ min: 0, max: 20 }), { maxLength: 3_000 });
  await fc.assert(
    fc.property(times, (instants) => {
      const queue = new DeadlineQueue<string>();
      const items = instants.map((at, order) => ({ at, text: `${at} ${order}` }));
      for (const { at, text } of items) queue.add(at, text);
      const expected = items.toSorted((a, b) => a.at - b.at).map(({ text }) => text);
      expect(instants.map(() => queue.pop())).toEqual(expected);
      expect(queue.pop()).toBeUndefined();
    }),
    { numRuns: 50 },
  );
});

test("pops items in time order when adds and pops are interleaved", () => {
  const queue = new DeadlineQueue<number>();
  queue.add(5, 5);
  queue.add(1, 1);
  expect(queue.nextAt).toBe(1);
  expect(queue.pop()).toBe(1);
  queue.add(3, 3);
  queue.add(5, 6);
  expect([queue.pop(), queue.pop(), queue.pop()]).toEqual([3, 5, 6]);
  expect(queue.nextAt).toBe(Number.POSITIVE_INFINITY);
});
