import { expect, test } from "vitest";
import { loadPlanFixture } from "../../support/cluster/plans.ts";
import { generatePlan } from "../../support/trial/plan.ts";
import { formatFailureReport } from "../../support/trial/report.ts";
import { runTrial } from "../../support/trial/trial.ts";

const { SEED } = process.env;

/** 200 seeds, run in batches of 20. */
const firstSeeds =
  SEED === undefined ? [1, 21, 41, 61, 81, 101, 121, 141, 161, 181] : [Number(SEED)];
const batchSize = SEED === undefined ? 20 : 1;

/** Timeout for one batch, allowing for a busy machine. */
const batchTimeout = 90_000;

/**
 * Counters that must be non-zero after 200 seeds, or the corresponding code paths were not
 * exercised.
 */
const requiredCounters = [
  "refutations",
  "pingsRelayed",
  "probesFailed",
  "probesDegraded",
  "suspicionsDegraded",
  "refusalsSeen",
  "suspicionsShortened",
  "inquiries",
  "conflicts",
  "pushPullsFailed",
  "streamsDialled",
  "failures",
  "leaves",
  "flaps",
  "reaps",
  "updates",
  "duplicates",
  "tooOld",
  "queryAcks",
  "duplicateQueryAcks",
  "userEvents",
];
const totals = new Map<string, number>();

test.for(firstSeeds)(
  "random fault plans keep all invariants and converge (seeds from %i)",
  {
    timeout: batchTimeout,
  },
  (from) => {
    for (let seed = from; seed < from + batchSize; seed += 1) {
      const plan = generatePlan(seed);
      const { counts, failure } = runTrial(plan);
      for (const [name, count] of Object.entries(counts)) {
        totals.set(name, (totals.get(name) ?? 0) + count);
      }
      if (failure !== undefined) expect.fail(formatFailureReport(plan, failure));
    }
  },
);

test.skipIf(SEED !== undefined)("the random plans exercise every required code path", () => {
  expect(requiredCounters.filter((name) => (totals.get(name) ?? 0) === 0)).toEqual([]);
});

// The expected count is about zero. It rises to 65 if members stop refuting suspicions, which
// violates no other invariant because they still refute being declared dead.
test.skipIf(SEED !== undefined)(
  "healthy members rarely declare other healthy members failed",
  () => {
    expect(totals.get("falseAlarms")).toBeLessThan(20);
  },
);

// Regression plans from seeds that once found a bug.
test.for([
  // A member that rejoined at the Lamport time of its leave was treated as leaving by members that
  // met it then.
  "at-the-time-of-its-leave",
  // The same happened to a member that rejoined, was suspected and refuted the suspicion.
  "back-suspected-and-refuted",
  // Force-leave of a live member in a two-node cluster: the intent never reached the member.
  "forced-to-leave-of-two",
  // Force-leave twice in a two-node cluster: the member missed the second intent and refuted only
  // the first.
  "forced-to-leave-twice-in-a-row",
  // Force-leave of a live member that missed the gossip and learned of it only through push/pull.
  "forced-to-leave-heard-late",
  // The same, for a member that had never broadcast an intent.
  "forced-to-leave-never-said-anything",
  // Force-leave of an isolated member, which was reaped and then stayed unknown forever.
  "forced-to-leave-and-forgotten",
  // Force-leave at the same Lamport time as a join intent that every member but the sender had
  // received.
  "forced-to-leave-as-it-joined",
  // A leave intent arrived after the member had rejoined without broadcasting a join intent.
  "leave-remembered-after-it-was-back",
])("the saved fault plan %s violates no invariant", (name) => {
  const plan = loadPlanFixture(name);
  const { failure } = runTrial(plan);
  if (failure !== undefined) {
    expect.fail(formatFailureReport(plan, failure, `--plan test/fixtures/plans/${name}.json`));
  }
});
