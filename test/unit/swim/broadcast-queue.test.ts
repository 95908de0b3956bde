import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { SeededRandom } from "../../../src/base/random.ts";
import { BroadcastQueue } from "../../../src/swim/broadcast-queue.ts";
import { text } from "../../support/cluster/swim-host.ts";

function createQueue(clusterSize: number, capacity = 1_000): BroadcastQueue {
  return new BroadcastQueue({ retransmitMult: 4, clusterSize: () => clusterSize, capacity });
}

function takeStrings(queue: BroadcastQueue, overhead: number, budget: number): string[] {
  return queue.take(overhead, budget).map((message) => new TextDecoder().decode(message));
}

describe("BroadcastQueue.take", () => {
  test("selects the longest message that fits, and the newest of those with equal length", () => {
    const queue = createQueue(9);
    for (const message of ["aaaa", "bb", "cccccccc", "dd", "eeee"]) queue.add(text(message));
    expect(takeStrings(queue, 2, 14)).toEqual(["cccccccc", "dd"]);
    expect(takeStrings(queue, 2, 12)).toEqual(["eeee", "aaaa"]);
  });

  test("prefers the least transmitted message even if it is shorter", () => {
    const queue = createQueue(9);
    queue.add(text("long and sent"));
    expect(takeStrings(queue, 2, 15)).toEqual(["long and sent"]);
    queue.add(text("new"));
    expect(takeStrings(queue, 2, 100)).toEqual(["new", "long and sent"]);
    expect(takeStrings(queue, 2, 16)).toEqual(["new"]);
  });

  test("stays within the budget, including the per-message overhead", () => {
    const queue = createQueue(9);
    for (const message of ["12345", "67890", "x"]) queue.add(text(message));
    expect(takeStrings(queue, 3, 8)).toEqual(["67890"]);
    expect(takeStrings(queue, 3, 3)).toEqual([]);
    expect(takeStrings(queue, 3, 4)).toEqual(["x"]);
    expect(takeStrings(queue, 3, 12)).toEqual(["12345", "x"]);
  });

  test("never returns the same message twice for one packet", () => {
    const queue = createQueue(9);
    queue.add(text("once"));
    expect(takeStrings(queue, 2, 1_000)).toEqual(["once"]);
  });
});

test("invalidates a queued broadcast with the same name and calls its onFinished", () => {
  const finished: string[] = [];
  const queue = createQueue(9);
  queue.add(text("alive"), { name: "web1", onFinished: () => finished.push("alive") });
  queue.add(text("other"), { name: "web2" });
  queue.take(2, 100);
  queue.add(text("dead"), { name: "web1" });
  expect(finished).toEqual(["alive"]);
  expect(takeStrings(queue, 2, 100)).toEqual(["dead", "other"]);
});

test("does not invalidate unnamed broadcasts", () => {
  const queue = createQueue(9);
  queue.add(text("same"));
  queue.add(text("same"));
  expect(queue.length).toBe(2);
});

test.for([
  { population: 9, copies: 4 },
  { population: 10, copies: 8 },
  { population: 100, copies: 12 },
])(
  "transmits a message $copies times in a cluster of $population nodes, then calls onFinished",
  (row) => {
    const finished: number[] = [];
    const queue = createQueue(row.population);
    queue.add(text("m"), { onFinished: () => finished.push(1) });
    let transmits = 0;
    while (queue.length > 0) transmits += queue.take(2, 100).length;
    expect({ copies: transmits, finished }).toEqual({ copies: row.copies, finished: [1] });
  },
);

test("finishes a broadcast early when a shrinking cluster lowers the retransmit limit", () => {
  let clusterSize = 10;
  const queue = new BroadcastQueue({
    retransmitMult: 4,
    clusterSize: () => clusterSize,
    capacity: 9,
  });
  queue.add(text("m"));
  for (let transmit = 0; transmit < 5; transmit += 1) queue.take(2, 100);
  clusterSize = 9;
  expect(takeStrings(queue, 2, 100)).toEqual(["m"]);
  expect(queue.length).toBe(0);
});

test("allows onFinished to queue another broadcast", () => {
  const queue = createQueue(0);
  queue.add(text("first"), { name: "n", onFinished: () => queue.add(text("next"), { name: "n" }) });
  expect(takeStrings(queue, 2, 100)).toEqual(["first"]);
  expect(takeStrings(queue, 2, 100)).toEqual(["next"]);
});

test("drops the most transmitted, then shortest, then oldest broadcast when over capacity", () => {
  const dropped: string[] = [];
  const queue = createQueue(9, 3);
  const add = (message: string): void =>
    queue.add(text(message), { onFinished: () => dropped.push(message) });
  add("sent, long");
  add("sent");
  queue.take(2, 100);
  add("new1");
  add("new2");
  add("new3");
  expect(dropped).toEqual(["sent", "sent, long"]);
  add("new4");
  expect(dropped).toEqual(["sent", "sent, long", "new1"]);
  expect(queue.prune(1)).toBe(2);
  expect(takeStrings(queue, 2, 100)).toEqual(["new4"]);
});

/** A naive reference model of the queue's ordering rules. */
class ReferenceQueue {
  items: { message: string; name: string; id: number; transmits: number }[] = [];
  lastId = 0;

  add(message: string, name: string): void {
    this.items = this.items.filter((item) => item.name !== name);
    this.items.push({ message, name, id: ++this.lastId, transmits: 0 });
  }

  take(overhead: number, budget: number, limit: number): string[] {
    const taken: typeof this.items = [];
    let used = 0;
    for (let tier = 0; tier < limit; tier += 1) {
      for (;;) {
        const [next] = this.items
          .filter((item) => !taken.includes(item) && item.transmits === tier)
          .filter((item) => item.message.length <= budget - used - overhead)
          .sort((a, b) => b.message.length - a.message.length || b.id - a.id);
        if (next === undefined) break;
        taken.push(next);
        used += overhead + next.message.length;
      }
    }
    for (const item of taken) item.transmits += 1;
    this.items = this.items.filter((item) => item.transmits < limit);
    return taken.map((item) => item.message);
  }
}

test("matches the reference model for any sequence of adds and takes", async () => {
  const step = fc.oneof(
    fc.record({ length: fc.integer({ min: 1, max: 40 }), name: fc.integer({ min: 0, max: 12 }) }),
    fc.record({ budget: fc.integer({ min: 0, max: 120 }) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
      const queue = createQueue(5);
      const model = new ReferenceQueue();
      let count = 0;
      for (const operation of steps) {
        if ("budget" in operation) {
          expect(takeStrings(queue, 2, operation.budget)).toEqual(
            model.take(2, operation.budget, 4),
          );
        } else {
          const message = `${count++}`.padEnd(operation.length, ".").slice(0, operation.length);
          queue.add(text(message), { name: `n${operation.name}` });
          model.add(message, `n${operation.name}`);
        }
        expect(queue.length).toBe(model.items.length);
      }
    }),
    { numRuns: 200 },
  );
});

test("deletes a named broadcast once, and tracks the queued bytes", () => {
  const queue = createQueue(5);
  const onFinished = vi.fn();
  queue.add(text("first"), { name: "a", onFinished });
  queue.add(text("two"));
  queue.take(0, 100);
  expect(queue.bytes).toBe(8);
  queue.delete("a");
  queue.delete("a");
  expect(onFinished).toHaveBeenCalledOnce();
  expect(queue.bytes).toBe(3);
  expect(takeStrings(queue, 0, 100)).toEqual(["two"]);
});

test("forgets the name of a pruned broadcast", () => {
  const queue = createQueue(5);
  const onFinished = vi.fn();
  queue.add(text("old"), { name: "a", onFinished });
  queue.prune(0);
  queue.add(text("new"), { name: "a" });
  expect(onFinished).toHaveBeenCalledOnce();
  expect(queue.length).toBe(1);
});

test("matches the reference model when all messages have the same length", () => {
  const random = new SeededRandom(1);
  const queue = createQueue(5);
  const model = new ReferenceQueue();
  for (let step = 100; step < 500; step += 1) {
    const name = `n${Math.floor(random.next() * 12)}`;
    queue.add(text(`${step}`), { name });
    model.add(`${step}`, name);
    const budget = Math.floor(random.next() * 15);
    expect(takeStrings(queue, 0, budget)).toEqual(model.take(0, budget, 4));
  }
});
