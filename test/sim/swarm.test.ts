import { expect, test } from "vitest";
import { planNamed } from "../support/plans.js";
import { drawPlan } from "./trial/plan.js";
import { explain } from "./trial/report.js";
import { simulate } from "./trial/trial.js";

const { SEED } = process.env;

/** 200 seeds, some at a time. */
const first = SEED === undefined ? [1, 21, 41, 61, 81, 101, 121, 141, 161, 181] : [Number(SEED)];
const count = SEED === undefined ? 20 : 1;

/** For twenty seeds on a machine that is busy with other things. */
const patience = 90_000;

/** What must have happened somewhere in 200 seeds; otherwise they are no test of it. */
const expected = [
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
const happened = new Map<string, number>();

test.for(first)(
  "groups in trouble keep all rules, and agree in the end (%i and on)",
  {
    timeout: patience,
  },
  (from) => {
    for (let seed = from; seed < from + count; seed += 1) {
      const plan = drawPlan(seed);
      const { counts, failure } = simulate(plan);
      for (const [name, count] of Object.entries(counts)) {
        happened.set(name, (happened.get(name) ?? 0) + count);
      }
      if (failure !== undefined) expect.fail(explain(plan, failure));
    }
  },
);

test.skipIf(SEED !== undefined)("chance has been everywhere in these groups", () => {
  expect(expected.filter((name) => (happened.get(name) ?? 0) === 0)).toEqual([]);
});

// None when this was written; 65 if no member refutes a suspicion, which breaks no other rule: it refutes
// its death then.
test.skipIf(SEED !== undefined)(
  "a healthy member seldom takes another healthy one for failed",
  () => {
    expect(happened.get("falseAlarms")).toBeLessThan(20);
  },
);

// Plans of seeds that found something.
test.for([
  // A member that came back at the Lamport time of its leave was treated as leaving by those that met it then.
  "at-the-time-of-its-leave",
  // So was one that came back, was suspected by those who met it, and refuted.
  "back-suspected-and-refuted",
  // An operator declares that a member left who is here: of two members, it was not told to that one;
  "forced-to-leave-of-two",
  // of two members, it was not told the second time, and denied only the first;
  "forced-to-leave-twice-in-a-row",
  // gossip missed it, and it heard only in a push/pull that something had been said;
  "forced-to-leave-heard-late",
  // so did one that had never said anything;
  "forced-to-leave-never-said-anything",
  // it was cut off, forgotten, and unknown for ever;
  "forced-to-leave-and-forgotten",
  // it had said at the same Lamport time that it joins, which all but the operator's member had heard.
  "forced-to-leave-as-it-joined",
  // Its leave was heard of when it was back, and nobody had heard that it is: it never said so.
  "leave-remembered-after-it-was-back",
])("the plan %s, which found a fault once, finds none", (name) => {
  const plan = planNamed(name);
  const { failure } = simulate(plan);
  if (failure !== undefined) {
    expect.fail(explain(plan, failure, `--plan test/fixtures/plans/${name}.json`));
  }
});
