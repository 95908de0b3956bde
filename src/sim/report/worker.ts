import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../../base/errors.js";
import { profiles } from "../../swim/config.js";
import { sumOf } from "../engine/scenario/quantiles.js";
import { runScenario, type ScenarioReport } from "../engine/scenario/run.js";
import { summarise } from "../engine/scenario/summary.js";
import type { Job, Size, SizeResult, WorkerMessage } from "./job.js";

/** Minimum interval between progress messages, in wall-clock milliseconds. */
const tellInterval = 100;

const { common, seeds, sizes } = workerData as Job;
const total = seeds.length * sumOf(sizes, workOf);
let finished = 0;
let toldAt = 0;
let mostMemory = 0;

post({ kind: "result", results: sizes.map(runSize) });

function runSize(size: Size): SizeResult {
  const before = process.cpuUsage();
  const [first, ...others] = seeds;
  mostMemory = 0;
  const reports = [runOne(size, first), ...others.map((seed) => runOne(size, seed))] as const;
  const { system, user } = process.cpuUsage(before);
  const cost = { cpu: (user + system) / 1_000, memoryBytes: mostMemory };
  return { scenario: { ...common, ...size }, ...summarise(reports), cost };
}

function runOne(size: Size, seed: number): ScenarioReport {
  const scenario = { ...common, ...size, seed, timing: profiles[common.profile] };
  const work = workOf(size);
  const report = runScenario(scenario, (share) => {
    const now = performance.now();
    if (now - toldAt < tellInterval) return;
    toldAt = now;
    mostMemory = Math.max(mostMemory, process.memoryUsage.rss());
    const done = (finished + share * work) / total;
    post({ kind: "progress", done, nodes: size.nodes, seed });
  });
  mostMemory = Math.max(mostMemory, process.memoryUsage.rss());
  finished += work;
  return report;
}

function post(message: WorkerMessage): void {
  assert(parentPort !== null, "this runs as a worker");
  parentPort.postMessage(message);
}

/**
 * Estimates the relative cost of a run. A cold start is quadratic because every node learns of
 * every other.
 */
function workOf({ nodes, start }: Size): number {
  return start === "cold" ? nodes + nodes ** 2 / 100 : nodes;
}
