import { pause } from "#harness/waiting.js";
import { BenchCluster } from "../peers/bench-cluster.js";
import { readCpuMillis } from "../peers/proc.js";
import type { Results } from "./results.js";

const clusterSize = 10;

/** Time for the joins to be gossiped and for start-up work, such as compilation, to end. */
const settleMillis = 60_000;

/** The flags of the two clusters. Members without a balancer hold only neighbour connections. */
const variants = {
  "Default settings, ms/s": [],
  "With -disable-neighbour-connections, ms/s": ["-disable-neighbour-connections"],
} as const;

/** Measures the CPU usage of each member of two idle clusters that run at the same time. */
export async function measureIdleCpu(minutes: number, results: Results): Promise<void> {
  const clusters = new Map<string, BenchCluster>();
  try {
    for (const [title, args] of Object.entries(variants))
      clusters.set(title, await BenchCluster.start("gossipd", clusterSize, { args }));
    for (const cluster of clusters.values()) {
      await cluster.joinAll();
      await cluster.waitForConvergence(10_000, 60_000);
    }
    await pause(settleMillis);
    const baselines = [...clusters].flatMap(([title, { agents }]) =>
      agents.map(({ pid }) => ({ title, pid, before: readCpuMillis(pid) })),
    );
    await pause(60_000 * minutes);
    for (const { before, pid, title } of baselines)
      results.record(title, (readCpuMillis(pid) - before) / (60 * minutes));
  } finally {
    await Promise.all([...clusters.values()].map((cluster) => cluster.stop()));
  }
}
