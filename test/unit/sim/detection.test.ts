import { expect, test } from "vitest";
import { type DetectionOptions, measureDetection } from "../../../bench/detection/scenario.ts";
import { seconds } from "../../../src/base/units.ts";
import { sampleSize, seeds } from "../../support/seeds.ts";

type Case = Omit<DetectionOptions, "seed" | "members" | "extensions">;

const cluster = { members: 8, duration: seconds(30), uncoalesced: true };

test.for([
  { members: 2, count: 1, limit: 1_700 },
  { members: 3, count: 1, limit: 1_200 },
  { members: 4, count: 1, limit: 700 },
  { members: 4, count: 2, limit: 1_200 },
  { members: 4, count: 3, limit: 1_700 },
  { members: 12, count: 3, limit: 1_400 },
])("reports $count of $members members killed at once within $limit ms", (row) => {
  const { count, limit, members } = row;
  for (const seed of seeds(sampleSize(2))) {
    for (const inContainer of [true, false]) {
      const scenario = { kind: "kill", count, inContainer } as const;
      const options = { ...cluster, duration: seconds(5), members, scenario, seed };
      const { last } = measureDetection({ ...options, extensions: true });
      expect(last, `SEED=${seed}`).toBeLessThan(limit);
    }
  }
});

test("waits for the suspicion timeout of a killed process if the extensions are disabled", () => {
  const scenario = { kind: "kill", count: 1, inContainer: false } as const;
  const { first } = measureDetection({ ...cluster, scenario, seed: 1, extensions: false });
  expect(first).toBeGreaterThan(seconds(4));
});

const benignCases: readonly (Case & { readonly label: string })[] = [
  { label: "packets are lost", scenario: { kind: "calm" }, loss: 0.1 },
  { label: "processes are paused", scenario: { kind: "pause", time: seconds(2) } },
  { label: "processes are blocked", scenario: { kind: "block", time: seconds(2) } },
  { label: "all refuse connections", scenario: { kind: "calm" }, refusing: 1 },
  {
    label: "all refuse connections and packets are lost",
    scenario: { kind: "calm" },
    refusing: 1,
    loss: 0.05,
  },
  { label: "one member restarts immediately", scenario: { kind: "restart", after: 300 } },
  { label: "all members restart immediately", scenario: { kind: "restart storm", after: 300 } },
];

test.for(benignCases)("reports no false failure when $label", ({ label, ...testCase }) => {
  for (const seed of seeds(sampleSize(2))) {
    const { falsePositives, staleFailures } = measureDetection({
      ...cluster,
      ...testCase,
      seed,
      extensions: true,
    });
    expect({ label, seed, falseAlarms: falsePositives, lateAlarms: staleFailures }).toEqual({
      label,
      seed,
      falseAlarms: 0,
      lateAlarms: 0,
    });
  }
});
