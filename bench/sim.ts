import { readFileSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { performance } from "node:perf_hooks";
import { parseArgs } from "node:util";
import { runPlan } from "../test/support/trial/comparison.ts";
import { generateOutagePlan } from "../test/support/trial/outage-plan.ts";
import { generatePlan, type TrialPlan } from "../test/support/trial/plan.ts";
import {
  formatFailureReport,
  formatPlan,
  formatSeedArguments,
  withSteps,
} from "../test/support/trial/report.ts";
import { simulateMany } from "./sim-pool.ts";
import { ReorderBuffer } from "./sim-reorder-buffer.ts";

const usage = `Usage:
  npm run sim -- [--seeds N] [--first N] [--minutes M] [--jobs N] [--digests]
      Run N seeds (default 200), or as many as fit into M minutes.
  npm run sim -- --seed N [--steps 1,4|none] [--save FILE]
      Run one seed, optionally with only some of its steps, and save its plan to FILE.
  npm run sim -- --plan FILE [--steps 1,4|none]
      Replay a saved plan.

With --compare, a seed generates outages, which must end no worse with the extensions than without.
`;

/** Interval between progress reports, which is shorter on a terminal. */
const progressInterval = process.stdout.isTTY ? 500 : 30_000;

/** Stop scheduling seeds after this many failures. */
const maxFailures = 10;

const args = readArguments();
process.exitCode = (await run()) ? 0 : 1;

interface Arguments {
  readonly first: number;
  readonly seeds: number;
  readonly minutes: number;
  readonly jobs: number;
  readonly digests: boolean;
  readonly compare: boolean;
  /** The single plan to run, and the command-line arguments that select it. */
  readonly plan: { readonly fullPlan: TrialPlan; readonly selector: string } | undefined;
  readonly steps: readonly number[] | undefined;
  readonly save: string | undefined;
}

function readArguments(): Arguments {
  try {
    const { values } = parseArgs({
      options: {
        seeds: { type: "string" },
        first: { type: "string", default: "1" },
        minutes: { type: "string" },
        jobs: { type: "string", default: String(availableParallelism()) },
        digests: { type: "boolean", default: false },
        compare: { type: "boolean", default: false },
        seed: { type: "string" },
        plan: { type: "string" },
        steps: { type: "string" },
        save: { type: "string" },
      },
    });
    const { compare, digests, minutes, plan, save, seed, seeds, steps } = values;
    const unlimited = Number.POSITIVE_INFINITY;
    return {
      first: parseNumber(values.first, 0),
      seeds:
        seeds === undefined ? (minutes === undefined ? 200 : unlimited) : parseNumber(seeds, 1),
      minutes: minutes === undefined ? unlimited : parseNumber(minutes, 0),
      jobs: parseNumber(values.jobs, 1),
      digests,
      compare,
      plan: readPlan(seed, plan, compare),
      steps: steps === "none" ? [] : steps?.split(",").map((text) => parseNumber(text, 0)),
      save,
    };
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : error}\n${usage}`);
    process.exit(1);
  }
}

function readPlan(
  seed: string | undefined,
  file: string | undefined,
  compare: boolean,
): Arguments["plan"] {
  if (file !== undefined) {
    return {
      fullPlan: JSON.parse(readFileSync(file, "utf8")) as TrialPlan,
      selector: `--plan ${file}`,
    };
  }
  if (seed === undefined) return undefined;
  const fullPlan = (compare ? generateOutagePlan : generatePlan)(parseNumber(seed, 0));
  return { fullPlan, selector: formatSeedArguments(fullPlan) };
}

function parseNumber(text: string, min: number): number {
  const value = Number(text);
  if (text !== "" && Number.isFinite(value) && value >= min) return value;
  throw new Error(`expected a number of at least ${min}, got "${text}"`);
}

/** Returns true if no invariant was violated. */
async function run(): Promise<boolean> {
  const { plan, save, steps } = args;
  if (plan === undefined) return runMany();
  const { selector, fullPlan } = plan;
  const chosen = withSteps(fullPlan, steps);
  if (save !== undefined) writeFileSync(save, formatPlan(chosen));
  const { digest, failure, healedAfter, lines } = runPlan(chosen);
  if (failure !== undefined && steps === undefined) {
    process.stdout.write(`${formatFailureReport(fullPlan, failure, selector)}\n`);
    return false;
  }
  process.stdout.write(`${lines.join("\n")}\n`);
  if (failure !== undefined) process.stdout.write(`FAILED: ${failure.rule}: ${failure.message}\n`);
  else process.stdout.write(`converged ${healedAfter / 1_000} s after the last fault\n`);
  process.stdout.write(`history ${digest}\n`);
  return failure === undefined;
}

async function runMany(): Promise<boolean> {
  const { compare, digests, first, jobs, minutes, seeds } = args;
  const startedAt = performance.now();
  const deadline = startedAt + minutes * 60_000;
  const failed: number[] = [];
  const reorderBuffer = new ReorderBuffer(first, ({ digest, seed }) => {
    if (digests) process.stdout.write(`${seed} ${digest}\n`);
  });
  let nextSeed = first;
  let done = 0;
  const formatProgress = (): string => {
    const perMinute = Math.round((done * 60_000) / (performance.now() - startedAt));
    const total = Number.isFinite(seeds) ? ` of ${seeds}` : "";
    return `${done}${total} seeds, ${failed.length} failed, ${perMinute} per minute`;
  };
  const ticker = setInterval(() => {
    process.stdout.write(
      process.stdout.isTTY ? `\r\u001b[K${formatProgress()}` : `${formatProgress()}\n`,
    );
  }, progressInterval);
  await simulateMany({
    jobs,
    compare,
    next: () => {
      if (nextSeed >= first + seeds || performance.now() >= deadline) return undefined;
      return failed.length < maxFailures ? nextSeed++ : undefined;
    },
    done: (result) => {
      done += 1;
      reorderBuffer.add(result);
      if (result.failure === undefined) return;
      failed.push(result.seed);
      process.stdout.write(`${process.stdout.isTTY ? "\r\u001b[K" : ""}${result.failure}\n`);
    },
  });
  clearInterval(ticker);
  process.stdout.write(`${process.stdout.isTTY ? "\r\u001b[K" : ""}${formatProgress()}\n`);
  process.stdout.write(
    `seeds ${first} to ${reorderBuffer.next - 1}, combined digest ${reorderBuffer.digest}; continue with --first ${reorderBuffer.next}\n`,
  );
  if (failed.length > 0) {
    process.stdout.write(`failed: ${failed.toSorted((a, b) => a - b).join(", ")}\n`);
  }
  return failed.length === 0;
}
