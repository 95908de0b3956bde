/** Tests the mutants of a plan and prints the results. It runs inside the sandbox. */

import { readFileSync } from "node:fs";
import { createVitest } from "vitest/node";
import { MutantTester, type Outcome } from "./mutant-tester.ts";
import type { Mutant } from "./mutants.ts";
import { printMessage, printResult } from "./print.ts";
import { type Plan, planFile } from "./protocol.ts";

/**
 * The `mock` project imports the sources, which contain no mutants. The tests of the other projects
 * start proxies, containers or network namespaces.
 */
const projects = ["fast", "long"];

async function run(plan: Plan): Promise<number> {
  const vitest = await createVitest({ watch: false, project: projects, reporters: [{}] });
  const specifications = await vitest.globTestSpecifications([...plan.testFilters]);
  if (specifications.length === 0) {
    printMessage(`mutate: no test file matches ${plan.testFilters.join(" or ")}; use --tests`);
    return 1;
  }
  const tester = new MutantTester(vitest, specifications, plan);
  try {
    printMessage(`Running ${specifications.length} test files without mutants`);
    const failure = await tester.recordCoverage();
    if (failure !== undefined) {
      printMessage(`mutate: the tests fail without a mutant: ${failure}`);
      return 1;
    }
    printMessage(`Testing ${plan.mutants.length} mutants`);
    const startedAt = performance.now();
    const outcomes: Outcome[] = [];
    for (const [id, mutant] of plan.mutants.entries()) {
      const outcome = await tester.test(id);
      outcomes.push(outcome);
      if (outcome !== "killed") printResult(`${outcome}: ${describeMutant(mutant)}`);
    }
    printResult(summarize(outcomes, (performance.now() - startedAt) / 1000));
    return 0;
  } finally {
    await tester.stop();
  }
}

function describeMutant({ file, line, original, replacement = "(removed)" }: Mutant): string {
  const shorten = (code: string): string =>
    code.replace(/\s+/g, " ").replace(/(?<=^.{120}).+/, "…");
  return `${file}:${line}: ${shorten(original)}  →  ${shorten(replacement)}`;
}

function summarize(outcomes: readonly Outcome[], seconds: number): string {
  const counts = ["killed", "survived", "timed out", "inconclusive"].map(
    (name) => `${outcomes.filter((outcome) => outcome.startsWith(name)).length} ${name}`,
  );
  const perMutant = (seconds / outcomes.length).toFixed(2);
  return `${outcomes.length} mutants: ${counts.join(", ")} (${perMutant} s per mutant)`;
}

// Vitest's server would keep the process alive.
process.exit(await run(JSON.parse(readFileSync(planFile, "utf8"))));
