import { describe, expect, test } from "vitest";
import { runRumours } from "../../bench/storm/rumours.js";
import { memberlistWays } from "../../bench/storm/storm.js";

describe.for(["event", "tags", "leave"] as const)(
  "dissemination of a %s update in an idle nine-node cluster",
  (kind) => {
    const cluster = { kind, members: 9, rumours: 100, seed: 1 };

    test("reaches every member", () => {
      expect(runRumours(cluster)).toMatchObject({ missed: 0 });
    });

    test("occasionally misses a member with memberlist's random gossip targets", () => {
      expect(runRumours({ ...cluster, config: memberlistWays }).missed).toBeGreaterThan(0);
    });

    test("reaches every member when half of the nodes use memberlist's gossip", () => {
      expect(runRumours({ ...cluster, others: memberlistWays })).toMatchObject({ missed: 0 });
    });
  },
);

test("eager gossip delivers an event to 30 members within 50 ms", () => {
  const { times } = runRumours({ kind: "event", members: 30, rumours: 20, seed: 1 });
  expect(times.at(-1)).toBeLessThan(50);
});
