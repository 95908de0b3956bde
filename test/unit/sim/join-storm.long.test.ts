import { beforeAll, describe, expect, test } from "vitest";
import { memberlistConfig as byChance, runStorm } from "../../../bench/storm/storm.ts";
import { noGossipExtensions } from "../../../src/swim/config.ts";
import { seeds } from "../../support/seeds.ts";

const members = 50;

/**
 * The first two seeds with which memberlist's gossip takes more than five seconds to converge.
 */
const unluckySeeds: number[] = [];

beforeAll(() => {
  for (let seed = 1; seed <= 60 && unluckySeeds.length < 2; seed += 1) {
    if (runStorm({ members, seed, config: byChance }).convergedAfter > 5_000)
      unluckySeeds.push(seed);
  }
  expect(unluckySeeds).toHaveLength(2);
}, 240_000);

describe("join storm", () => {
  test.for(seeds(10))(
    "50 members that join one seed simultaneously converge within two seconds (SEED=%i)",
    (seed) => {
      const { convergedAfter, falseFailures, missed } = runStorm({ members, seed });
      expect(missed).toEqual([]);
      expect(convergedAfter).toBeLessThan(2_000);
      expect(falseFailures).toBe(0);
    },
  );

  test("a join storm converges within 2 s with RNG seeds for which memberlist's gossip takes over 5 s", () => {
    for (const seed of unluckySeeds) {
      const thoroughness = { ...noGossipExtensions, joinStormSync: true };
      const [withStormSync, gossipd] = [{ gossipExtensions: thoroughness }, {}].map(
        (config) => runStorm({ members, seed, config }).convergedAfter,
      );
      expect(withStormSync).toBeLessThan(10_000);
      expect(gossipd).toBeLessThan(2_000);
    }
  });

  test("converges within ten seconds when half of the nodes use memberlist's gossip", () => {
    for (const seed of unluckySeeds) {
      const mixed = runStorm({ members, seed, alternateConfig: byChance });
      expect(mixed.convergedAfter).toBeLessThan(10_000);
    }
  });

  test("sends no more UDP bytes than memberlist and less than five times its TCP bytes", () => {
    const gossipd = runStorm({ members, seed: 1 });
    const memberlist = runStorm({ members, seed: 1, config: byChance });
    expect(gossipd.packetBytes).toBeLessThanOrEqual(memberlist.packetBytes);
    expect(gossipd.streamBytes).toBeLessThan(5 * memberlist.streamBytes);
  });
});
