import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { BenchCluster } from "../peers/bench-cluster.ts";
import { measureDeparture } from "../peers/scenarios/departure.ts";
import { withCpuLock } from "./cpu-lock.ts";
import { withNetwork } from "./network.ts";
import type { Results } from "./results.ts";

/** Minimum time between convergence and the next kill. */
const settleMillis = 2_000;

/**
 * Measures the time from `kill -9` until every other member of a cluster without a balancer has
 * reported `member-failed`. Each implementation has its own cluster, and they take turns.
 */
export function measureMemberFailed(
  size: number,
  { kinds, rounds }: { readonly kinds: readonly AgentKind[]; readonly rounds: number },
  results: Results,
): Promise<void> {
  return withNetwork(kinds.length * size, async (network) => {
    const clusters: BenchCluster[] = [];
    try {
      for (const [index, kind] of kinds.entries()) {
        const hosts = network.hosts.slice(index * size);
        const cluster = await BenchCluster.start(kind, size, { hosts });
        clusters.push(cluster);
        await cluster.joinAll();
      }
      for (let round = 0; round < rounds; round += 1) {
        for (const cluster of clusters) {
          await cluster.waitForConvergence(10_000, 60_000);
          await pause(settleMillis + 1_000 * Math.random());
          const { seenAfter } = await measureDeparture(cluster, "SIGKILL", 60_000);
          const { kind } = cluster;
          results.record("Time until the first member, ms", Math.min(...seenAfter), kind);
          results.record("Time until all members, ms", Math.max(...seenAfter), kind);
          await withCpuLock(() => cluster.restartRemoved());
        }
      }
    } finally {
      await Promise.all(clusters.map((cluster) => cluster.stop()));
    }
  });
}
