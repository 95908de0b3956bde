import { describe, expect, test } from "vitest";
import { memberlistWays as byChance, runStorm } from "../../bench/storm/storm.js";
import { memberlistThoroughness } from "../../src/swim/config.js";
import { seeds } from "../support/seeds.js";

const members = 50;

/** The first seeds with which memberlist's ways miss a member; one in five does. */
function unlucky(count: number): number[] {
  const found: number[] = [];
  for (let seed = 1; seed <= 60 && found.length < count; seed += 1) {
    if (runStorm({ members, seed, config: byChance }).missed.length > 0) found.push(seed);
  }
  return found;
}

describe("members that join one seed at once", () => {
  test.for(seeds(10))("see each other within two seconds (SEED=%i)", (seed) => {
    const { convergedAfter, falseFailures, missed } = runStorm({ members, seed });
    expect(missed).toEqual([]);
    expect(convergedAfter).toBeLessThan(2_000);
    expect(falseFailures).toBe(0);
  });

  test("by memberlist's ways miss a member for long in some runs, and not by ours", () => {
    const found = unlucky(2);
    expect(found).toHaveLength(2);
    for (const seed of found) {
      const thoroughness = { ...memberlistThoroughness, surge: true };
      const [theirs, surge, ours] = [byChance, { thoroughness }, {}].map(
        (config) => runStorm({ members, seed, config }).convergedAfter,
      );
      expect(theirs).toBeGreaterThan(5_000);
      expect(surge).toBeLessThan(10_000);
      expect(ours).toBeLessThan(2_000);
    }
  });

  test("see each other sooner also if every other one goes memberlist's ways", () => {
    for (const seed of unlucky(2)) {
      const mixed = runStorm({ members, seed, others: byChance });
      expect(mixed.convergedAfter).toBeLessThan(10_000);
    }
  });

  test("send no more packets for that, and some more over streams", () => {
    const ours = runStorm({ members, seed: 1 });
    const memberlist = runStorm({ members, seed: 1, config: byChance });
    expect(ours.packetBytes).toBeLessThanOrEqual(memberlist.packetBytes);
    expect(ours.streamBytes).toBeLessThan(5 * memberlist.streamBytes);
  });
});
