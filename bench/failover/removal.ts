import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import type { Host, Network } from "../../test/traffic/support/network.ts";
import { withCpuLock } from "./cpu-lock.ts";
import type { Impairment } from "./impairments.ts";
import { withNetwork } from "./network.ts";
import type { StartProxy } from "./proxies.ts";
import { ProxyCluster, signalServer } from "./proxy-cluster.ts";
import type { Results } from "./results.ts";

/** `kill` and `freeze` affect the web server and its agent. `vanish` takes the host's link down. */
export type Fault = "kill" | "freeze" | "vanish";

export interface RemovalOptions {
  readonly fault: Fault;
  readonly impair: Impairment;
  readonly startProxy: StartProxy;
  readonly rounds: number;
  readonly kinds: readonly AgentKind[];
}

/** The proxy and three servers that never fail. */
const permanentHosts = 4;

/** Minimum time for which a server receives requests before it fails. */
const warmUpMillis = 3_000;

/**
 * Measures the time from a server's failure until the proxy sends it no more requests. Each
 * implementation has its own cluster, and they take turns.
 */
export function measureRemoval(options: RemovalOptions, results: Results): Promise<void> {
  const { fault, impair, kinds, rounds, startProxy } = options;
  // Every round uses a new host, because flap damping would keep a single one out of rotation.
  const hostsPerCluster = permanentHosts + rounds;
  return withNetwork(kinds.length * hostsPerCluster, async (network) => {
    const run = async (clusters: readonly ProxyCluster[]): Promise<void> => {
      const kind = kinds[clusters.length];
      if (kind !== undefined) {
        const hosts = network.hosts.slice(clusters.length * hostsPerCluster);
        return await ProxyCluster.run(kind, startProxy, hosts.slice(0, permanentHosts), (cluster) =>
          run([...clusters, cluster]),
        );
      }
      for (let round = 0; round < rounds; round += 1) {
        for (const [index, cluster] of clusters.entries()) {
          const host = network.host(index * hostsPerCluster + permanentHosts + round);
          await runRound(cluster, network, host, fault, results);
        }
      }
    };
    const stopImpairment = await impair(network);
    await run([]).finally(stopImpairment);
  });
}

async function runRound(
  cluster: ProxyCluster,
  network: Network,
  host: Host,
  fault: Fault,
  results: Results,
): Promise<void> {
  const { balancer, kind } = cluster;
  const server = await withCpuLock(() => cluster.startServer(host));
  await cluster.waitUntil(server, "in rotation");
  const load = cluster.startLoad();
  try {
    // The random part keeps the fault from locking onto the phase of the probes.
    await pause(warmUpMillis + 1_000 * Math.random());
    const measure = async (): Promise<void> => {
      if (fault === "vanish") network.setLink(host, false);
      const failedAt = performance.now();
      if (fault !== "vanish") signalServer(server, fault === "kill" ? "SIGKILL" : "SIGSTOP");
      await cluster.waitUntil(server, "out of rotation", fault === "kill" ? 2 : 10);
      results.record("Time until out of rotation, ms", performance.now() - failedAt, kind);
    };
    // Serf spends several seconds waiting for timeouts, which would stall the other scenarios.
    await (kind === "serf" ? measure() : withCpuLock(measure));
  } finally {
    const { latency, lost } = await load.stop();
    results.record("Requests lost", lost.length, kind);
    const slowest = Math.max(...Object.values(latency).map(({ max }) => max));
    results.record("Slowest successful request, ms", slowest, kind);
  }
  // A suspect that remained would count towards `max_suspects` in the next round.
  await balancer.waitFor("reports the failure", () =>
    balancer.stdout.includes(`EventMemberFailed: ${server.agent.name} `),
  );
  signalServer(server, "SIGKILL");
}
