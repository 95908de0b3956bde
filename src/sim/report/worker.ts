import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../../base/errors.ts";
import { timingProfiles } from "../../swim/config.ts";
import { sumBy } from "../engine/scenario/quantiles.ts";
import { runScenario, type ScenarioReport } from "../engine/scenario/run.ts";
import { summariseRuns } from "../engine/scenario/summary.ts";
import type {
  ClusterSizeResult,
  PerClusterScenarioParams,
  SimulationJob,
  WorkerMessage,
} from "./job.ts";

/** Minimum interval between progress messages, in wall-clock milliseconds. */
const progressInterval = 100;

const { common, seeds, sizes } = workerData as SimulationJob;
const total = seeds.length * sumBy(sizes, estimateWork);
let finished = 0;
let lastProgressAt = 0;
let peakMemory = 0;

post({ kind: "result", results: sizes.map(runSize) });

function runSize(size: PerClusterScenarioParams): ClusterSizeResult {
  const before = process.cpuUsage();
  const [first, ...otherSeeds] = seeds;
  peakMemory = 0;
  const reports = [runOne(size, first), ...otherSeeds.map((seed) => runOne(size, seed))] as const;
  const { system, user } = process.cpuUsage(before);
  const cost = { cpu: (user + system) / 1_000, memoryBytes: peakMemory };
  return { scenario: { ...common, ...size }, ...summariseRuns(reports), cost };
}

function runOne(size: PerClusterScenarioParams, seed: number): ScenarioReport {
  const scenario = { ...common, ...size, seed, timing: timingProfiles[common.profile] };
  const work = estimateWork(size);
  const report = runScenario(scenario, (fraction) => {
    const now = performance.now();
    if (now - lastProgressAt < progressInterval) return;
    lastProgressAt = now;
    peakMemory = Math.max(peakMemory, process.memoryUsage.rss());
    const done = (finished + fraction * work) / total;
    post({ kind: "progress", done, nodes: size.nodes, seed });
  });
  peakMemory = Math.max(peakMemory, process.memoryUsage.rss());
  finished += work;
  return report;
}

function post(message: WorkerMessage): void {
  assert(parentPort !== null, "this module must run in a worker thread");
  parentPort.postMessage(message);
}

/**
 * Estimates the relative cost of a run. A cold start is quadratic because every node learns of
 * every other.
 */
function estimateWork({ nodes, start }: PerClusterScenarioParams): number {
  return start === "cold" ? nodes + nodes ** 2 / 100 : nodes;
}
