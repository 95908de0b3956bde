import { test } from "vitest";
import { History } from "../../support/lb/history.ts";
import {
  createChaosProfile,
  createCommandProfile,
  createPauseProfile,
  createUncertaintyProfile,
  gossipProfile,
  policyProfile,
} from "../../support/lb/history-profiles.ts";
import { seeds } from "../../support/seeds.ts";

function withBothUpdateMethods(count: number) {
  return seeds(count).flatMap((seed) => [true, false].map((runtime) => ({ seed, runtime })));
}

test.for(withBothUpdateMethods(6))(
  "converges after 500 random steps and removes departed servers in time (SEED=$seed, runtime $runtime)",
  async ({ seed, runtime }) => {
    const history = await History.start(createChaosProfile(runtime), seed);
    await history.run(500);
  },
);

test.for(withBothUpdateMethods(3))(
  "the proxy agrees whenever wait, ready or drain would succeed (SEED=$seed, runtime $runtime)",
  async ({ seed, runtime }) => {
    const history = await History.start(createCommandProfile(runtime), seed);
    await history.run(300);
  },
);

test.for(withBothUpdateMethods(2))(
  "confirms, closes and removes nothing on incomplete knowledge (SEED=$seed, runtime $runtime)",
  async ({ seed, runtime }) => {
    const history = await History.start(createUncertaintyProfile(runtime), seed);
    await history.run(200);
  },
);

test.for(seeds(6))(
  "routes only to ready members and preserves the operator's lines with real gossip (SEED=%i)",
  async (seed) => {
    const history = await History.start(gossipProfile, seed);
    await history.run(60);
  },
);

test.for(seeds(2).flatMap((seed) => [2, 3, 8].map((size) => ({ seed, size }))))(
  "leaves the proxy alone while all $size servers are paused (SEED=$seed)",
  async ({ seed, size }) => {
    const history = await History.start(createPauseProfile(size), seed);
    await history.run(8);
  },
);

const policyRegressionSeeds = [
  101, // A leave and failures in the same view were evaluated differently on the second decision.
  164, // Of two dead members at one address, the wrong one was held.
  181, // A starting member took an address from a ready one.
];

test.for([...seeds(8), ...policyRegressionSeeds])(
  "the policy matches the reference model after 500 steps (SEED=%i)",
  async (seed) => {
    const history = await History.start(policyProfile, seed);
    await history.run(500);
  },
);

test("the policy converges after each of 100 short histories of a nearly empty cluster", async () => {
  for (const seed of seeds(100)) {
    const history = await History.start(policyProfile, seed);
    await history.run(seed % 13);
  }
});
