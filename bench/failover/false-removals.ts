import { eventually, pause } from "../../test/support/harness/waiting.ts";
import type { Impairment } from "./impairments.ts";
import { startMachineCpuMeter } from "./machine-cpu.ts";
import { withNetwork } from "./network.ts";
import type { StartProxy } from "./proxies.ts";
import { ProxyCluster, type Server, signalServer } from "./proxy-cluster.ts";
import type { Results } from "./results.ts";

interface RemovalCounts {
  /** How often the runtime API took a server out of rotation. */
  readonly removals: number;
  /** How often HAProxy's own checks marked a server down. */
  readonly markedDown: number;
}

const serverCount = 10;

/** Counts the healthy servers that are taken out of HAProxy while an impairment is in effect. */
export function countFalseRemovals(
  impair: Impairment,
  startHaproxy: StartProxy,
  minutes: number,
  results: Results,
): Promise<void> {
  return withNetwork(1 + serverCount, (network) =>
    ProxyCluster.run("gossipd", startHaproxy, network.hosts, async (cluster, servers) => {
      const stopImpairment = await impair(network);
      await observe(cluster, servers, minutes, results).finally(stopImpairment);
    }),
  );
}

async function observe(
  cluster: ProxyCluster,
  servers: readonly Server[],
  minutes: number,
  results: Results,
): Promise<void> {
  const { balancer, proxy } = cluster;
  const load = cluster.startLoad();
  const logStart = proxy.readLog().length;
  const count = (): RemovalCounts => countRemovals(proxy.readLog().slice(logStart));
  const readMachineCpu = startMachineCpuMeter();
  await pause(60_000 * minutes);
  const { latency, lost, total } = await load.stop();
  const { markedDown, removals } = count();
  results.record("Servers removed by gossipd", removals);
  results.record("Servers marked down by HAProxy", markedDown);
  results.record("Members declared failed", balancer.stdout.split("MemberFailed").length - 1);
  results.record("Requests", total);
  results.record("Requests lost", lost.length);
  results.record("Median latency, ms", latency.kept?.p50 ?? Number.NaN);
  results.record("99th percentile of latency, ms", latency.kept?.p99 ?? Number.NaN);
  results.record("CPU usage of the machine, %", readMachineCpu());
  // A count of zero means nothing unless a real removal is counted.
  for (const server of servers.slice(0, 1)) signalServer(server, "SIGKILL");
  await eventually("HAProxy logs a real removal", () => count().removals > removals);
}

/** Counts the state changes in HAProxy's log. A drain followed by maintenance is one removal. */
function countRemovals(log: string): RemovalCounts {
  const counts = { removals: 0, markedDown: 0 };
  const removed = new Set<string>();
  for (const [, server = "", change = ""] of log.matchAll(/Server (\S+) (.*)/g)) {
    if (change.startsWith("is DOWN, reason")) counts.markedDown += 1;
    else if (change.includes("leaving forced")) removed.delete(server);
    else if (/drain state|maintenance/.test(change) && !removed.has(server)) {
      removed.add(server);
      counts.removals += 1;
    }
  }
  return counts;
}
