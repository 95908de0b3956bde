/**
 * Mutation testing: makes small changes to the code, one at a time, and reports those that no test
 * detects. Stryker is not used because it would add a Babel toolchain to every `npm ci`.
 */

import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { SeededRandom, shuffle } from "../../src/base/random.ts";
import { findMutants } from "./mutants.ts";
import { printMessage } from "./print.ts";
import type { Plan } from "./protocol.ts";
import { fillSandbox, runInSandbox } from "./sandbox.ts";

const usage = `Usage: npm run mutate -- [OPTION...] PATH...

Tests mutants of the given directories or files in src.

  --sample N        Number of mutants to test (default: all)
  --seed N          Seed that selects the sample (default 1)
  --tests FILTER    Run the test files whose path contains FILTER; can be repeated
                    (default: test/unit/NAME/ for each PATH in src/NAME)
  --budget SECONDS  Maximum test time for one mutant; slower tests are left out (default 10)`;

function createPlan(): Plan {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      sample: { type: "string" },
      seed: { type: "string", default: "1" },
      tests: { type: "string", multiple: true },
      budget: { type: "string", default: "10" },
    },
  });
  const paths = positionals.map((path) => relative(".", path));
  const size = values.sample === undefined ? Infinity : parsePositive("sample", values.sample);
  const seed = parsePositive("seed", values.seed);
  const budget = parsePositive("budget", values.budget) * 1000;
  const files = [...new Set(paths.flatMap(listSources))].sort();
  const all = files.flatMap((file) => findMutants(file, readFileSync(file, "utf8")));
  if (all.length === 0) throw new Error("no code to mutate; name a directory in src");
  const shuffled = [...all];
  shuffle(new SeededRandom(seed), shuffled);
  const sample = new Set(shuffled.slice(0, size));
  printMessage(`Selected ${sample.size} of ${all.length} mutants with seed ${seed}`);
  return {
    mutants: all.filter((mutant) => sample.has(mutant)),
    testFilters: values.tests ?? paths.map((path) => `test/unit/${path.split("/")[1]}/`),
    budget,
  };
}

function parsePositive(option: string, text: string): number {
  if (!(Number(text) > 0)) throw new Error(`--${option}: "${text}" is not a positive number`);
  return Number(text);
}

function listSources(path: string): string[] {
  if (!path.startsWith("src/") || !existsSync(path)) {
    throw new Error(`${path}: not a directory or file in src`);
  }
  if (!statSync(path).isDirectory()) return /(?<!\.d)\.ts$/.test(path) ? [path] : [];
  return readdirSync(path).flatMap((name) => listSources(join(path, name)));
}

async function main(): Promise<number> {
  let plan: Plan;
  try {
    plan = createPlan();
  } catch (error) {
    printMessage(`mutate: ${(error as Error).message}\n\n${usage}`);
    return 2;
  }
  const sandbox = mkdtempSync(join(tmpdir(), "mutate-"));
  try {
    fillSandbox(sandbox, plan);
    return await runInSandbox(sandbox);
  } finally {
    rmSync(sandbox, { recursive: true, force: true });
  }
}

process.exitCode = await main();
