import { pause } from "../../test/support/harness/waiting.ts";
import { BenchCluster, type ClusterOptions } from "../peers/bench-cluster.ts";
import { readCpuMillis, readSentTraffic } from "../peers/proc.ts";
import { withNetwork } from "./network.ts";
import type { Results } from "./results.ts";

const clusterSize = 10;

/** Time for the joins to be gossiped and for start-up work, such as compilation, to end. */
const settleMillis = 60_000;

const units = { cpu: "CPU ms/s", packets: "packets/s", bytes: "IP bytes/s" } as const;

/** The total resource usage of a cluster's agents. */
type Usage = Record<keyof typeof units, number>;

/**
 * Measures the mean CPU usage and traffic per member of two idle clusters that run at the same time.
 * The second runs the `baseline` program, or else this build without neighbour connections.
 */
export function measureIdleCost(
  { baseline, minutes }: { readonly baseline: string | undefined; readonly minutes: number },
  results: Results,
): Promise<void> {
  const variants: readonly ClusterOptions[] = [
    {},
    baseline === undefined ? { args: ["-disable-neighbour-connections"] } : { program: baseline },
  ];
  return withNetwork(variants.length * clusterSize, async (network) => {
    const clusters: BenchCluster[] = [];
    try {
      for (const [index, variant] of variants.entries()) {
        const hosts = network.hosts.slice(index * clusterSize);
        clusters.push(await BenchCluster.start("gossipd", clusterSize, { ...variant, hosts }));
      }
      for (const cluster of clusters) await cluster.joinAll();
      for (const cluster of clusters) await cluster.waitForConvergence(10_000, 60_000);
      await pause(settleMillis);
      const before = clusters.map(readUsage);
      await pause(60_000 * minutes);
      const after = clusters.map(readUsage);
      for (const field of Object.keys(units) as (keyof Usage)[]) {
        const [current = 0, other = 0] = after.map(
          (usage, index) =>
            (usage[field] - (before[index]?.[field] ?? 0)) / (60 * minutes * clusterSize),
        );
        results.record(`This build, ${units[field]}`, current);
        results.record(`Baseline, ${units[field]}`, other);
        results.record(`Change in ${units[field]}, %`, 100 * (current / other - 1));
      }
    } finally {
      await Promise.all(clusters.map((cluster) => cluster.stop()));
    }
  });
}

function readUsage({ agents }: BenchCluster): Usage {
  const usage = { cpu: 0, packets: 0, bytes: 0 };
  for (const { pid } of agents) {
    const { bytes, packets } = readSentTraffic(pid);
    usage.cpu += readCpuMillis(pid);
    usage.packets += packets;
    usage.bytes += bytes;
  }
  return usage;
}
