import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type RandomSource,
  randomIntBelow,
  SeededRandom,
  shuffle,
} from "../../../src/base/random.ts";

const takeNumbers = (random: RandomSource, count: number): number[] =>
  Array.from({ length: count }, () => random.next());

/** A BigInt reference implementation of sfc32, following its author's description. */
function* reference(seed: number, stream: number): Generator<number> {
  const mask = 0xffff_ffffn;
  let a = BigInt(seed) & mask;
  let b = BigInt(stream) & mask;
  let c = 0x9e37_79b9n;
  let counter = 1n;
  for (let round = 0; ; round += 1) {
    const sum = (a + b + counter) & mask;
    counter = (counter + 1n) & mask;
    a = b ^ (b >> 9n);
    b = (c + (c << 3n)) & mask;
    c = (((c << 21n) | (c >> 11n)) + sum) & mask;
    if (round >= 12) yield Number(sum) / 2 ** 32;
  }
}

describe("SeededRandom", () => {
  test("matches the sfc32 reference for any seed and stream", async () => {
    await fc.assert(
      fc.property(fc.nat(0xffff_ffff), fc.nat(0xffff_ffff), (seed, stream) => {
        const expected = reference(seed, stream);
        const numbers = takeNumbers(new SeededRandom(seed, stream), 50);
        expect(numbers).toEqual(numbers.map(() => expected.next().value));
      }),
    );
  });

  test("produces the same sequence for the same seed, and a different one for another seed or stream", () => {
    const first = takeNumbers(new SeededRandom(1), 20);
    expect(takeNumbers(new SeededRandom(1), 20)).toEqual(first);
    expect(takeNumbers(new SeededRandom(2 ** 32 + 1), 20)).toEqual(first);
    expect(takeNumbers(new SeededRandom(2), 20)).not.toEqual(first);
    expect(takeNumbers(new SeededRandom(1, 1), 20)).not.toEqual(first);
  });

  test("is uniformly distributed over [0, 1)", () => {
    const buckets = new Array<number>(16).fill(0);
    const values = takeNumbers(new SeededRandom(3), 160_000);
    expect(values.every((value) => value >= 0 && value < 1)).toBe(true);
    for (const value of values) {
      const bucket = Math.floor(value * 16);
      buckets[bucket] = (buckets[bucket] as number) + 1;
    }
    // Three standard deviations are 290.
    for (const count of buckets) expect(Math.abs(count - 10_000)).toBeLessThan(400);
  });

  test("randomIntBelow returns every integer in [0, bound) and no others", () => {
    const random = new SeededRandom(4);
    for (const bound of [1, 2, 3, 10]) {
      const seen = new Set(Array.from({ length: 500 }, () => randomIntBelow(random, bound)));
      expect([...seen].sort((a, b) => a - b)).toEqual(Array.from({ length: bound }, (_, n) => n));
    }
    expect(randomIntBelow({ next: () => 1 - 2 ** -32 }, 7)).toBe(6);
  });
});

describe("shuffle", () => {
  test("preserves the set of items", async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer()), fc.nat(), (items, seed) => {
        const shuffled = [...items];
        shuffle(new SeededRandom(seed), shuffled);
        expect(shuffled.toSorted()).toEqual(items.toSorted());
      }),
    );
  });

  test("produces every permutation with equal probability", () => {
    const random = new SeededRandom(5);
    const counts = new Map<string, number>();
    for (let round = 0; round < 24_000; round += 1) {
      const items = ["a", "b", "c", "d"];
      shuffle(random, items);
      const order = items.join("");
      counts.set(order, (counts.get(order) ?? 0) + 1);
    }
    expect(counts.size).toBe(24);
    // Three standard deviations are 93.
    for (const count of counts.values()) expect(Math.abs(count - 1_000)).toBeLessThan(140);
  });
});
