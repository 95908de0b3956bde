import { freshNet } from "../../test/support/harness/loopback.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { readCpuMillis, readMemory } from "../peers/proc.ts";
import { startMachineCpuMeter } from "./machine-cpu.ts";
import type { StartProxy } from "./proxies.ts";
import { ProxyCluster, type Server, signalServer } from "./proxy-cluster.ts";
import type { Results } from "./results.ts";

export interface LargePoolOptions {
  readonly servers: number;
  readonly minutes: number;
  readonly startHaproxy: StartProxy;
}

/** Time for the gossip about the initial joins to die down. */
const settleMillis = 15_000;

/** Time between two departures. */
const churnMillis = 3_000;

/** The signals that make a server depart, in the order in which they are used. */
const departures = [
  ["SIGKILL", "Killed server out of rotation, ms"],
  ["SIGSTOP", "Frozen server out of rotation, ms"],
  ["SIGTERM", "Leaving server out of rotation, ms"],
] as const;

/**
 * Runs a large pool in which servers keep crashing, freezing or leaving, and are then restarted. The
 * hosts are loopback addresses, because ARP broadcasts between this many namespaces would use much of
 * the CPU.
 */
export function measureLargePool(options: LargePoolOptions, results: Results): Promise<void> {
  const net = freshNet();
  const hosts = Array.from({ length: 1 + options.servers }, (_, index) => ({
    ip: net(index + 1),
    within: [],
  }));
  return ProxyCluster.run("gossipd", options.startHaproxy, hosts, async (cluster, servers) => {
    const { balancer } = cluster;
    await pause(settleMillis);
    const load = cluster.startLoad();
    const readMachineCpu = startMachineCpuMeter();
    const startedAt = performance.now();
    const cpuBefore = readCpuMillis(balancer.pid);
    const logStart = balancer.stdout.length;
    let expectedFailures = 0;
    const cycles: Promise<void>[] = [];
    while (performance.now() - startedAt < 60_000 * options.minutes) {
      const [server] = servers.splice(Math.floor(Math.random() * servers.length), 1);
      const departure = departures[cycles.length % departures.length];
      if (server === undefined || departure === undefined)
        throw new Error("every server is being restarted; raise --servers");
      if (departure[0] !== "SIGTERM") expectedFailures += 1;
      const replaced = replaceServer(cluster, server, departure, results);
      cycles.push(replaced.then((restarted) => void servers.push(restarted)));
      // Waiting for the cycles too makes a failed one end the scenario.
      await Promise.race([pause(churnMillis), Promise.all([...cycles, pause(churnMillis)])]);
    }
    await Promise.all(cycles);
    const cpuShare = (readCpuMillis(balancer.pid) - cpuBefore) / (performance.now() - startedAt);
    const { lost, total } = await load.stop();
    const failures = balancer.stdout.slice(logStart).match(/EventMemberFailed: /g)?.length ?? 0;
    results.record("Healthy members declared failed", failures - expectedFailures);
    results.record(
      "Servers in rotation at the end",
      (await cluster.proxy.listServers())?.length ?? 0,
    );
    results.record("Requests", total);
    results.record("Requests lost", lost.length);
    results.record("CPU usage of the balancer's agent, % of a core", 100 * cpuShare);
    results.record(
      "Private dirty memory of the balancer's agent, MiB",
      readMemory(balancer.pid).dirty,
    );
    results.record("CPU usage of the machine, %", readMachineCpu());
  });
}

/** Makes a server depart, restarts it, and returns it once it is back in rotation. */
async function replaceServer(
  cluster: ProxyCluster,
  server: Server,
  [signal, measurement]: (typeof departures)[number],
  results: Results,
): Promise<Server> {
  const { agent, host, web } = server;
  const { balancer } = cluster;
  const logStart = balancer.stdout.length;
  const departedAt = performance.now();
  if (signal === "SIGTERM") agent.signal(signal);
  else signalServer(server, signal);
  await cluster.waitUntil(server, "out of rotation", 20);
  results.record(measurement, performance.now() - departedAt);
  if (signal === "SIGTERM") await agent.ended;
  else {
    await balancer.waitFor("reports the failure", () =>
      balancer.stdout.includes(`EventMemberFailed: ${agent.name} `, logStart),
    );
  }
  await Promise.all([agent.kill(), web.kill()]);
  const restarted = await cluster.startServer(host);
  const joinedAt = performance.now();
  await cluster.waitUntil(restarted, "in rotation");
  results.record("Restarted server in rotation after its join, ms", performance.now() - joinedAt);
  return restarted;
}
