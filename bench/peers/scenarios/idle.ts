import { eventually, pause } from "#kit/waiting.js";
import type { Sample } from "../figures.js";
import type { Group } from "../group.js";
import type { Traffic } from "../metric-dump.js";
import { addTraffic, intervalMillis, noTraffic, parseTraffic } from "../metric-dump.js";
import { cpuOf, memoryOf } from "../proc.js";
import type { GroupScenario } from "../scenario.js";
import { median } from "../statistics.js";

/**
 * Each agent starts anti-entropy within this time, or one interval later. From then on it starts
 * one push/pull per interval.
 */
const youthMillis = 30_000;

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
const slowExchanges = 33;

/** Measures the memory, CPU usage and traffic of an idle cluster over a full push/pull interval. */
export const idle: GroupScenario = {
  name: "idle",
  limit: 200_000,
  sparing: "first round",
  async run(group, note) {
    const { agents, size, startedAt } = group;
    const windows = size < slowExchanges ? 1 : 2;
    await pause(Math.max(settleMillis, startedAt + youthMillis - performance.now()));
    const from = Math.ceil(Date.now() / intervalMillis) * intervalMillis;
    await pause(from - Date.now());
    const cpuBefore = agents.map(({ pid }) => cpuOf(pid));
    await pause(from + windowMillis - Date.now());
    // Sample before the first metrics dump, which uses more CPU and memory than idling.
    const memory = agents.map(({ pid }) => memoryOf(pid));
    const cpu = agents.map(
      ({ pid }, index) => (1_000 * (cpuOf(pid) - (cpuBefore[index] ?? 0))) / windowMillis,
    );
    let sent = agents.map(() => noTraffic);
    for (let window = 0; window < windows; window += 1) {
      const start = from + window * windowMillis;
      await pause(start + windowMillis + dumpMillis - Date.now());
      const more = await traffic(group, start);
      sent = sent.map((before, index) => addTraffic(before, more[index] ?? noTraffic));
    }
    note([
      { figure: "rss", value: median(memory.map(({ rss }) => rss)) },
      { figure: "pss", value: median(memory.map(({ pss }) => pss)) },
      { figure: "own", value: median(memory.map(({ own }) => own)) },
      { figure: "cpu", value: median(cpu) },
      ...rates(sent, (windows * windowMillis) / 1_000),
    ]);
  },
};

/** Returns the mean traffic per agent and second. Received traffic equals sent traffic. */
function rates(sent: readonly Traffic[], seconds: number): Sample[] {
  const mean = (part: keyof Traffic): number =>
    sent.reduce((sum, one) => sum + one[part], 0) / sent.length / seconds;
  return [
    { figure: "packets", value: mean("packets") },
    { figure: "udp", value: mean("udpBytes") },
    { figure: "tcp", value: mean("tcpBytes") },
  ];
}

/** Returns the traffic that each agent reports for the window that starts at `from`. */
async function traffic({ agents }: Group, from: number): Promise<Traffic[]> {
  const before = agents.map(({ stderr }) => stderr.length);
  for (const agent of agents) agent.signal("SIGUSR1");
  const dumps = (): string[] => agents.map(({ stderr }, at) => stderr.slice(before[at]));
  await eventually(
    "all agents tell what they measured",
    () => dumps().every((dump) => dump.includes("memberlist.udp.sent")),
    { timeout: 10_000 },
  );
  await pause(500);
  return dumps().map((dump) => parseTraffic(dump, from, from + windowMillis));
}
