import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DedupBuffer, type DedupResult } from "../../../src/serf/dedup-buffer.ts";
import { LamportClock } from "../../../src/serf/lamport-clock.ts";

function setupBuffer({ length = 8, capacity = 1_000 } = {}) {
  const clock = new LamportClock();
  const recent = new DedupBuffer<string>(clock, length, capacity);
  const add = (ltime: number, key: string, weight = 1): DedupResult => {
    clock.witness(ltime);
    return recent.add(ltime, key, weight, key);
  };
  return { clock, recent, add };
}

test("reports a duplicate only for the same key at the same Lamport time", () => {
  const { add } = setupBuffer();
  expect(add(3, "x")).toBe("new");
  expect(add(3, "x")).toBe("duplicate");
  expect(add(3, "y")).toBe("new");
  expect(add(4, "x")).toBe("new");
});

test.for([
  { ltime: 12, novelty: "new" },
  { ltime: 11, novelty: "old" },
] as const)(
  "classifies a message at Lamport time $ltime as $novelty when the buffer has 8 slots and the clock is 20",
  ({ ltime, novelty }) => {
    const { add } = setupBuffer();
    add(19, "latest");
    expect(add(ltime, "x")).toBe(novelty);
  },
);

test("accepts any Lamport time until the ring buffer has wrapped around", () => {
  const { add } = setupBuffer();
  add(7, "latest");
  expect(add(0, "x")).toBe("new");
});

test("replaces a slot's entries when a later Lamport time maps to the same slot", () => {
  const { add, recent } = setupBuffer();
  add(3, "x");
  add(11, "x");
  expect(recent.latest(8)[3]).toMatchObject({ ltime: 11 });
});

test("returns the entries for the N most recent Lamport times, indexed by time modulo N", () => {
  const { add, recent } = setupBuffer();
  for (const ltime of [1, 2, 3, 5, 6]) add(ltime, "x");
  expect(recent.latest(4).map((slot) => slot?.ltime)).toEqual([undefined, 5, 6, 3]);
  expect(add(1, "x")).toBe("duplicate");
});

test("never lowers the ignoreBefore threshold", () => {
  const { add, recent } = setupBuffer();
  recent.ignoreBefore(5);
  recent.ignoreBefore(2);
  expect(add(4, "x")).toBe("ignored");
  expect(add(5, "x")).toBe("new");
});

test("evicts the oldest Lamport times at capacity and then classifies their entries as 'old'", () => {
  const { add, recent } = setupBuffer({ capacity: 10 });
  add(1, "a", 4);
  add(2, "b", 4);
  expect(add(3, "c", 4)).toBe("new");
  expect(add(1, "a", 4)).toBe("old");
  expect(add(2, "b", 4)).toBe("duplicate");
  expect(recent.latest(8)[1]).toBeUndefined();
});

test("returns 'full' if the entries of a single Lamport time exceed the capacity", () => {
  const { add } = setupBuffer({ capacity: 10 });
  expect(add(1, "a", 6)).toBe("new");
  expect(add(1, "b", 6)).toBe("full");
  expect(add(1, "a", 6)).toBe("duplicate");
});

test("does not evict a later Lamport time to make room for an earlier one", () => {
  const { add } = setupBuffer({ capacity: 10 });
  add(5, "later", 8);
  expect(add(4, "earlier", 8)).toBe("full");
  expect(add(5, "later", 8)).toBe("duplicate");
});

test("never accepts the same entry twice and never exceeds its capacity", async () => {
  const entry = fc.record({
    ltime: fc.nat(40),
    identity: fc.constantFrom("a", "b", "c"),
    weight: fc.integer({ min: 1, max: 5 }),
  });
  await fc.assert(
    fc.property(fc.array(entry, { maxLength: 200 }), (entries) => {
      const { add, recent } = setupBuffer({ capacity: 12 });
      const accepted = new Set<string>();
      for (const { ltime, identity, weight } of entries) {
        if (add(ltime, identity, weight) !== "new") continue;
        const key = `${ltime} ${identity}`;
        expect(accepted).not.toContain(key);
        accepted.add(key);
        const slots = recent.latest(8);
        const buffered = slots.reduce((sum, slot) => sum + (slot?.entries.size ?? 0), 0);
        expect(buffered).toBeLessThanOrEqual(12);
      }
    }),
  );
});
