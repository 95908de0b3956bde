import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { seeds } from "../../support/seeds.ts";
import { runRejoinScenario } from "./rejoin-scenario.ts";

test.for(seeds(12))(
  "members converge into one cluster after random stops and restarts (SEED=%i)",
  (seed) => {
    const { apart, story, togetherAfter } = runRejoinScenario(seed);
    expect(togetherAfter, story.join("\n")).toBeLessThan(seconds(35));
    expect(apart).toEqual([]);
  },
);
