import { expect, test } from "vitest";
import { type DetectionOptions, measureDetection } from "../../bench/detection.js";
import { seconds } from "../../src/base/units.js";
import { seeds } from "../support/seeds.js";

type Case = Omit<DetectionOptions, "seed" | "members" | "refusals">;

const cluster = { members: 8, duration: seconds(30) };

test.for(seeds(3))(
  "refusal detection declares a killed process failed before the suspicion timeout (SEED=%i)",
  (seed) => {
    const options = { ...cluster, seed, scenario: { kind: "kill" } } as const;
    const [withRefusals, withoutRefusals] = [true, false].map((refusals) =>
      measureDetection({ ...options, refusals }),
    );
    expect(withRefusals?.shortened).toBeGreaterThan(0);
    expect(withoutRefusals?.shortened).toBe(0);
    expect(withRefusals?.last ?? Number.POSITIVE_INFINITY).toBeLessThan(
      withoutRefusals?.first ?? 0,
    );
  },
);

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
  for (const seed of seeds(2)) {
    const { falsePositives, staleFailures } = measureDetection({
      ...cluster,
      ...testCase,
      seed,
      refusals: true,
    });
    expect({ label, seed, falseAlarms: falsePositives, lateAlarms: staleFailures }).toEqual({
      label,
      seed,
      falseAlarms: 0,
      lateAlarms: 0,
    });
  }
});
