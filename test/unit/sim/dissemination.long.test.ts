import { describe, expect, test } from "vitest";
import { measureDissemination } from "../../../bench/storm/dissemination.ts";
import { memberlistConfig } from "../../../bench/storm/storm.ts";

describe.for(["event", "tags", "leave"] as const)(
  "dissemination of a %s update in an idle nine-node cluster",
  (kind) => {
    const cluster = { kind, members: 9, broadcasts: 100, seed: 1 };

    test("the update reaches every member", () => {
      expect(measureDissemination(cluster)).toMatchObject({ missed: 0 });
    });

    test("the update occasionally misses a member with memberlist's random gossip targets", () => {
      expect(measureDissemination({ ...cluster, config: memberlistConfig }).missed).toBeGreaterThan(
        0,
      );
    });

    test("the update reaches every member when half of the nodes use memberlist's gossip", () => {
      expect(measureDissemination({ ...cluster, alternateConfig: memberlistConfig })).toMatchObject(
        { missed: 0 },
      );
    });
  },
);

test("eager gossip delivers an event to 30 members within 50 ms", () => {
  const { times } = measureDissemination({ kind: "event", members: 30, broadcasts: 20, seed: 1 });
  expect(times.at(-1)).toBeLessThan(50);
});
