import fc from "fast-check";
import { expect, test } from "vitest";
import { LamportClock } from "../../src/serf/lamport.js";
import { DedupBuffer, type DedupResult } from "../../src/serf/recent-times.js";

function remembering({ length = 8, capacity = 1_000 } = {}) {
  const clock = new LamportClock();
  const recent = new DedupBuffer<string>(clock, length, capacity);
  const hear = (ltime: number, identity: string, weight = 1): DedupResult => {
    clock.witness(ltime);
    return recent.add(ltime, identity, weight, identity);
  };
  return { clock, recent, hear };
}

test("reports a duplicate only for the same key at the same time", () => {
  const { hear } = remembering();
  expect(hear(3, "x")).toBe("new");
  expect(hear(3, "x")).toBe("duplicate");
  expect(hear(3, "y")).toBe("new");
  expect(hear(4, "x")).toBe("new");
});

test.for([
  { ltime: 12, novelty: "new" },
  { ltime: 11, novelty: "old" },
] as const)(
  "with 8 slots and the clock at 20, reports time $ltime as $novelty",
  ({ ltime, novelty }) => {
    const { hear } = remembering();
    hear(19, "latest");
    expect(hear(ltime, "x")).toBe(novelty);
  },
);

test("accepts any time until the ring has wrapped", () => {
  const { hear } = remembering();
  hear(7, "latest");
  expect(hear(0, "x")).toBe("new");
});

test("replaces a slot's entries when a later time maps to it", () => {
  const { hear, recent } = remembering();
  hear(3, "x");
  hear(11, "x");
  expect(recent.latest(8)[3]).toMatchObject({ ltime: 11 });
});

test("returns the latest times as a ring of the requested length", () => {
  const { hear, recent } = remembering();
  for (const ltime of [1, 2, 3, 5, 6]) hear(ltime, "x");
  expect(recent.latest(4).map((slot) => slot?.ltime)).toEqual([undefined, 5, 6, 3]);
  expect(hear(1, "x")).toBe("duplicate");
});

test("never lowers the ignoreBefore threshold", () => {
  const { hear, recent } = remembering();
  recent.ignoreBefore(5);
  recent.ignoreBefore(2);
  expect(hear(4, "x")).toBe("ignored");
  expect(hear(5, "x")).toBe("new");
});

test("evicts the oldest times at capacity and then rejects them as old", () => {
  const { hear, recent } = remembering({ capacity: 10 });
  hear(1, "a", 4);
  hear(2, "b", 4);
  expect(hear(3, "c", 4)).toBe("new");
  expect(hear(1, "a", 4)).toBe("old");
  expect(hear(2, "b", 4)).toBe("duplicate");
  expect(recent.latest(8)[1]).toBeUndefined();
});

test("reports full if a single time exceeds the capacity", () => {
  const { hear } = remembering({ capacity: 10 });
  expect(hear(1, "a", 6)).toBe("new");
  expect(hear(1, "b", 6)).toBe("full");
  expect(hear(1, "a", 6)).toBe("duplicate");
});

test("does not evict a later time to make room for an earlier one", () => {
  const { hear } = remembering({ capacity: 10 });
  hear(5, "later", 8);
  expect(hear(4, "earlier", 8)).toBe("full");
  expect(hear(5, "later", 8)).toBe("duplicate");
});

test("never accepts an entry twice or exceeds its capacity", () => {
  const heard = fc.record({
    ltime: fc.nat(40),
    identity: fc.constantFrom("a", "b", "c"),
    weight: fc.integer({ min: 1, max: 5 }),
  });
  fc.assert(
    fc.property(fc.array(heard, { maxLength: 200 }), (things) => {
      const { hear, recent } = remembering({ capacity: 12 });
      const taken = new Set<string>();
      for (const { ltime, identity, weight } of things) {
        if (hear(ltime, identity, weight) !== "new") continue;
        const key = `${ltime} ${identity}`;
        expect(taken).not.toContain(key);
        taken.add(key);
        const slots = recent.latest(8);
        const remembered = slots.reduce((sum, slot) => sum + (slot?.entries.size ?? 0), 0);
        expect(remembered).toBeLessThanOrEqual(12);
      }
    }),
  );
});
