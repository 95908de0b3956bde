import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../base/errors.js";
import { sumOf } from "../sim/scenario/quantiles.js";
import { runScenario, type ScenarioReport } from "../sim/scenario/run.js";
import { summarise } from "../sim/scenario/summary.js";
import { profiles } from "../swim/config.js";
import type { ScenarioOrder, SizeOrder, SizeResult, WorkerMessage } from "./job.js";

/** How often the worker tells how far it is, in milliseconds of real time. */
const tellInterval = 100;

const orders = workerData as readonly SizeOrder[];
const total = sumOf(orders.flat(), workOf);
let finished = 0;
let toldAt = 0;
let mostMemory = 0;

tell({ kind: "result", results: orders.map(runSize) });

function runSize([first, ...others]: SizeOrder): SizeResult {
  const before = process.cpuUsage();
  mostMemory = 0;
  const reports = [runOne(first), ...others.map(runOne)] as const;
  const { system, user } = process.cpuUsage(before);
  return {
    summary: summarise(reports),
    cost: { cpu: (user + system) / 1_000, memoryBytes: mostMemory },
  };
}

function runOne(order: ScenarioOrder): ScenarioReport {
  const { nodes, profile, seed } = order;
  const work = workOf(order);
  const report = runScenario({ ...order, timing: profiles[profile] }, (share) => {
    const now = performance.now();
    if (now - toldAt < tellInterval) return;
    toldAt = now;
    mostMemory = Math.max(mostMemory, process.memoryUsage.rss());
    const done = (finished + share * work) / total;
    tell({ kind: "progress", progress: { done, nodes, seed } });
  });
  mostMemory = Math.max(mostMemory, process.memoryUsage.rss());
  finished += work;
  return report;
}

function tell(message: WorkerMessage): void {
  assert(parentPort !== null, "this runs as a worker");
  parentPort.postMessage(message);
}

/** How much there is to do in a run, in no unit: when all join at once, all hear of all. */
function workOf({ nodes, start }: ScenarioOrder): number {
  return start === "cold" ? nodes + nodes ** 2 / 100 : nodes;
}
