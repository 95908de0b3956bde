import { expect, test } from "vitest";
import { type DetectionOptions, detect } from "../../bench/detection.js";
import { seconds } from "../../src/base/units.js";
import { seeds } from "../support/seeds.js";

type Case = Omit<DetectionOptions, "seed" | "members" | "refusals">;

const cluster = { members: 8, watched: seconds(30) };

test.for(seeds(3))(
  "refusal detection finds a killed process faster than the suspicion timeout (SEED=%i)",
  (seed) => {
    const options = { ...cluster, seed, ordeal: { kind: "kill" } } as const;
    const [withRefusals, withoutRefusals] = [true, false].map((refusals) =>
      detect({ ...options, refusals }),
    );
    expect(withRefusals?.shortened).toBeGreaterThan(0);
    expect(withoutRefusals?.shortened).toBe(0);
    expect(withRefusals?.last ?? Number.POSITIVE_INFINITY).toBeLessThan(
      withoutRefusals?.first ?? 0,
    );
  },
);

const benignCases: readonly (Case & { readonly what: string })[] = [
  { what: "packets get lost", ordeal: { kind: "calm" }, loss: 0.1 },
  { what: "processes stand still", ordeal: { kind: "pause", time: seconds(2) } },
  { what: "processes are blocked", ordeal: { kind: "block", time: seconds(2) } },
  { what: "all refuse connections", ordeal: { kind: "calm" }, refusing: 1 },
  { what: "all refuse, and packets get lost", ordeal: { kind: "calm" }, refusing: 1, loss: 0.05 },
  { what: "one restarts at once", ordeal: { kind: "restart", after: 300 } },
  { what: "all restart at once", ordeal: { kind: "restart storm", after: 300 } },
];

test.for(benignCases)("reports no false failure when $what", ({ what, ...testCase }) => {
  for (const seed of seeds(2)) {
    const { falseAlarms, lateAlarms } = detect({ ...cluster, ...testCase, seed, refusals: true });
    expect({ what, seed, falseAlarms, lateAlarms }).toEqual({
      what,
      seed,
      falseAlarms: 0,
      lateAlarms: 0,
    });
  }
});
