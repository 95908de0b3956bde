import { expect, test } from "vitest";
import { evaluateCrashEvidence } from "../../../../../src/swim/extensions/crash-detection/crash-evidence.ts";

test.for([
  { availableRelays: 4, nacks: 4, ticks: 4, verdict: "pending" },
  { availableRelays: 4, nacks: 2, ticks: 5, verdict: "crashed" },
  { availableRelays: 4, nacks: 1, ticks: 14, verdict: "pending" },
  { availableRelays: 4, nacks: 1, ticks: 15, verdict: "inconclusive" },
  { availableRelays: 2, nacks: 1, ticks: 15, verdict: "inconclusive" },
  { availableRelays: 1, nacks: 1, ticks: 8, verdict: "pending" },
  { availableRelays: 1, nacks: 1, ticks: 9, verdict: "crashed" },
  { availableRelays: 1, nacks: 0, ticks: 15, verdict: "inconclusive" },
  { availableRelays: 0, nacks: 0, ticks: 12, verdict: "pending" },
  { availableRelays: 0, nacks: 0, ticks: 13, verdict: "crashed" },
])(
  "returns $verdict for $nacks nacks from $availableRelays relays after $ticks ticks",
  ({ verdict, ...evidence }) => {
    expect(evaluateCrashEvidence(evidence)).toBe(verdict);
  },
);
