import { runPlan } from "./comparison.ts";
import { describeFields, describeStep } from "./faults.ts";
import type { TrialPlan } from "./plan.ts";
import type { TrialOutcome } from "./trial.ts";

/** Number of trailing trace lines shown with a failure. */
const shownLines = 40;

/** Returns `plan` with only the steps at `indices`, or unchanged if `indices` is undefined. */
export function withSteps(plan: TrialPlan, indices: readonly number[] | undefined): TrialPlan {
  if (indices === undefined) return plan;
  return { ...plan, steps: plan.steps.filter((_, position) => indices.includes(position)) };
}

/**
 * Formats a failure report with the violated invariant, the minimised steps, the end of the trace
 * and the command that replays it. `planArg` identifies the plan in that command.
 */
export function formatFailureReport(
  plan: TrialPlan,
  failure: NonNullable<TrialOutcome["failure"]>,
  planArg = formatSeedArguments(plan),
): string {
  const stillFails = (indices: readonly number[]) =>
    runPlan(withSteps(plan, indices)).failure?.rule === failure.rule;
  const indices = minimise([...plan.steps.keys()], stillFails);
  const minimal = withSteps(plan, indices);
  const outcome = runPlan(minimal);
  const { conditions, encrypted, nodes, operations = [], profile, settings } = plan;
  const parameters = Object.entries({ ...conditions, ...settings }).map(
    ([name, value]) => `${name} ${value}`,
  );
  return [
    `seed ${plan.seed}: ${failure.rule}: ${outcome.failure?.message ?? failure.message}`,
    `  ${nodes.length} members, ${profile}${encrypted ? ", encrypted" : ""}; ${parameters.join(", ")}`,
    `  of ${plan.steps.length} steps these ${indices.length} are enough:`,
    ...minimal.steps.map((step, index) => `  ${indices[index]}: ${describeStep(step)}`),
    ...operations.map((operation) => `  then: ${describeFields(operation)}`),
    "  what happened last:",
    ...outcome.lines.slice(-shownLines).map((line) => `    ${line}`),
    `  again: npm run sim -- ${planArg} --steps ${indices.join(",") || "none"}`,
  ].join("\n");
}

/** Returns the arguments of `npm run sim` that generate `plan`. */
export function formatSeedArguments({ comparesExtensions, seed }: TrialPlan): string {
  return comparesExtensions === true ? `--compare --seed ${seed}` : `--seed ${seed}`;
}

/** Formats a plan as JSON with one line per node and step. */
export function formatPlan(plan: TrialPlan): string {
  const lines = Object.entries(plan).map(([name, value]) => {
    const text = Array.isArray(value)
      ? `[${value.map((item) => `\n    ${JSON.stringify(item)}`).join()}\n  ]`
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
  let chunks = 2;
  for (let calls = 0; kept.length > 0;) {
    const size = Math.ceil(kept.length / chunks);
    let smaller: readonly Item[] | undefined;
    for (let from = 0; from < kept.length && smaller === undefined; from += size) {
      if (calls === budget) return kept;
      calls += 1;
      const rest = [...kept.slice(0, from), ...kept.slice(from + size)];
      if (fails(rest)) smaller = rest;
    }
    if (smaller !== undefined) {
      kept = smaller;
      chunks = Math.max(2, chunks - 1);
    } else if (size <= 1) return kept;
    else chunks = Math.min(kept.length, 2 * chunks);
  }
  return kept;
}
