import { describeStep } from "./faults.js";
import type { TrialPlan } from "./plan.js";
import { simulate, type TrialOutcome } from "./trial.js";

/** Number of trailing trace lines shown with a failure. */
const shownLines = 40;

/** Returns `plan` with only the steps at `indices`, or unchanged if `indices` is undefined. */
export function withSteps(plan: TrialPlan, numbers: readonly number[] | undefined): TrialPlan {
  if (numbers === undefined) return plan;
  return { ...plan, steps: plan.steps.filter((_, number) => numbers.includes(number)) };
}

/**
 * Formats a failure report with the violated invariant, the minimised steps, the end of the trace
 * and the command that replays it. `planArg` identifies the plan in that command.
 */
export function explain(
  plan: TrialPlan,
  failure: NonNullable<TrialOutcome["failure"]>,
  which = `--seed ${plan.seed}`,
): string {
  const stillFails = (numbers: readonly number[]) =>
    simulate(withSteps(plan, numbers)).failure?.rule === failure.rule;
  const numbers = minimise([...plan.steps.keys()], stillFails);
  const fewest = withSteps(plan, numbers);
  const outcome = simulate(fewest);
  const { conditions, encrypted, nodes, profile, settings } = plan;
  const place = Object.entries({ ...conditions, ...settings }).map(
    ([name, value]) => `${name} ${value}`,
  );
  return [
    `seed ${plan.seed}: ${failure.rule}: ${outcome.failure?.message ?? failure.message}`,
    `  ${nodes.length} members, ${profile}${encrypted ? ", encrypted" : ""}; ${place.join(", ")}`,
    `  of ${plan.steps.length} steps these ${numbers.length} are enough:`,
    ...fewest.steps.map((step, index) => `  ${numbers[index]}: ${describeStep(step)}`),
    "  what happened last:",
    ...outcome.lines.slice(-shownLines).map((line) => `    ${line}`),
    `  again: npm run sim -- ${which} --steps ${numbers.join(",") || "none"}`,
  ].join("\n");
}

/** Formats a plan as JSON with one line per node and step. */
export function formatPlan(plan: TrialPlan): string {
  const lines = Object.entries(plan).map(([name, value]) => {
    const text = Array.isArray(value)
      ? `[${value.map((one) => `\n    ${JSON.stringify(one)}`).join()}\n  ]`
      : JSON.stringify(value);
    return `  ${JSON.stringify(name)}: ${text}`;
  });
  return `{\n${lines.join(",\n")}\n}\n`;
}

/**
 * Returns a minimal subset of `items` that still fails, using Zeller's delta debugging: it removes
 * halves, then ever smaller chunks, and finally single items. After `budget` calls of `fails` it
 * returns the best subset so far.
 */
export function minimise<Item>(
  items: readonly Item[],
  fails: (items: readonly Item[]) => boolean,
  budget = 200,
): readonly Item[] {
  let kept = items;
  let parts = 2;
  for (let asked = 0; kept.length > 0; ) {
    const size = Math.ceil(kept.length / parts);
    let smaller: readonly Item[] | undefined;
    for (let from = 0; from < kept.length && smaller === undefined; from += size) {
      if (asked === budget) return kept;
      asked += 1;
      const rest = [...kept.slice(0, from), ...kept.slice(from + size)];
      if (fails(rest)) smaller = rest;
    }
    if (smaller !== undefined) {
      kept = smaller;
      parts = Math.max(2, parts - 1);
    } else if (size <= 1) return kept;
    else parts = Math.min(kept.length, 2 * parts);
  }
  return kept;
}
