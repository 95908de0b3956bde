import { eventually, pause } from "../../../test/support/harness/waiting.ts";
import { median } from "../../statistics.ts";
import type { BenchCluster } from "../bench-cluster.ts";
import type { Traffic } from "../metric-dump.ts";
import { addTraffic, intervalMillis, noTraffic, parseTraffic } from "../metric-dump.ts";
import type { Sample } from "../metrics.ts";
import { readCpuMillis, readMemory } from "../proc.ts";
import type { ClusterScenario } from "../scenario.ts";

/**
 * Each agent starts anti-entropy within this time, or one interval later. From then on it starts
 * one push/pull per interval.
 */
const warmUpMillis = 30_000;

/** Time for the previous scenario's traffic to die down. */
const settleMillis = 4_000;

/** Number of metrics intervals per window. An agent retains at most five. */
const intervals = 3;
const windowMillis = intervals * intervalMillis;

/** Time for a completed interval to appear in the metrics dump. */
const dumpMillis = 2_000;

/**
 * From this cluster size, the push/pull interval doubles to one minute (memberlist, pushPullScale).
 */
const slowPushPullSize = 33;

/** Measures the memory, CPU usage and traffic of an idle cluster over a full push/pull interval. */
export const idleScenario: ClusterScenario = {
  name: "idle",
  timeout: 200_000,
  onlyIn: "first round",
  async run(cluster, record) {
    const { agents, size, startedAt } = cluster;
    const windows = size < slowPushPullSize ? 1 : 2;
    await pause(Math.max(settleMillis, startedAt + warmUpMillis - performance.now()));
    const from = Math.ceil(Date.now() / intervalMillis) * intervalMillis;
    await pause(from - Date.now());
    const cpuBefore = agents.map(({ pid }) => readCpuMillis(pid));
    await pause(from + windowMillis - Date.now());
    // Sample before the first metrics dump, which uses more CPU and memory than idling.
    const memory = agents.map(({ pid }) => readMemory(pid));
    const cpu = agents.map(
      ({ pid }, index) => (1_000 * (readCpuMillis(pid) - (cpuBefore[index] ?? 0))) / windowMillis,
    );
    let sent = agents.map(() => noTraffic);
    for (let window = 0; window < windows; window += 1) {
      const start = from + window * windowMillis;
      await pause(start + windowMillis + dumpMillis - Date.now());
      const windowTraffic = await readTraffic(cluster, start);
      sent = sent.map((before, index) => addTraffic(before, windowTraffic[index] ?? noTraffic));
    }
    record([
      { metric: "rss", value: median(memory.map(({ rss }) => rss)) },
      { metric: "pss", value: median(memory.map(({ pss }) => pss)) },
      { metric: "uss", value: median(memory.map(({ uss }) => uss)) },
      { metric: "cpu", value: median(cpu) },
      ...computeRates(sent, (windows * windowMillis) / 1_000),
    ]);
  },
};

/** Returns the mean traffic per agent and second. Received traffic equals sent traffic. */
function computeRates(sent: readonly Traffic[], seconds: number): Sample[] {
  const mean = (field: keyof Traffic): number =>
    sent.reduce((sum, sample) => sum + sample[field], 0) / sent.length / seconds;
  return [
    { metric: "packets", value: mean("packets") },
    { metric: "udp", value: mean("udpBytes") },
    { metric: "tcp", value: mean("tcpBytes") },
  ];
}

/** Returns the traffic that each agent reports for the window that starts at `from`. */
async function readTraffic({ agents }: BenchCluster, from: number): Promise<Traffic[]> {
  const before = agents.map(({ stderr }) => stderr.length);
  for (const agent of agents) agent.signal("SIGUSR1");
  const dumps = (): string[] => agents.map(({ stderr }, index) => stderr.slice(before[index]));
  await eventually(
    "all agents have dumped their metrics",
    () => dumps().every((dump) => dump.includes("memberlist.udp.sent")),
    { timeout: 10_000 },
  );
  await pause(500);
  return dumps().map((dump) => parseTraffic(dump, from, from + windowMillis));
}
