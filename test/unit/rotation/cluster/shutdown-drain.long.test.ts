import { expect, test } from "vitest";
import { DrainSimulation } from "../../../support/lb/drain-simulation.ts";

const seeds = [1, 2, 3, 4, 5];

test.for(seeds)("confirms the drains of 100 of 200 members within 3 s (seed %i)", async (seed) => {
  const site = new DrainSimulation({ seed, size: 200 });
  const outcomes = await site.shutDown(site.servers.slice(0, 100));
  expect(outcomes.filter(({ isConfirmed, took }) => isConfirmed && took < 3_000)).toHaveLength(100);
  expect(site.bystander.serf.counters.queries).toBe(0);
  site.world.run(15_000);
  // The pings of the 100 leaves are duplicates of each other.
  expect(site.bystander.serf.counters.queries).toBe(1);
});

test.for(seeds)("confirms them despite losing one packet in 20 (seed %i)", async (seed) => {
  const site = new DrainSimulation({ seed, size: 200, loss: 0.05 });
  const outcomes = await site.shutDown(site.servers.slice(0, 100));
  expect(outcomes.filter(({ isConfirmed }) => isConfirmed)).toHaveLength(100);
});
