import { parseArgs } from "node:util";
import { type Millis, minutes, seconds } from "../../src/base/units.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { pause, pollUntil, timeUntil } from "../../test/support/harness/waiting.ts";
import { AckTimer } from "../peers/ack-timer.ts";
import { allocateAddresses, FakeMembers } from "../peers/fake-members.ts";
import { parseInteger } from "../peers/options.ts";
import { readCpuMillis, readMemory, readReapedCpuMillis } from "../peers/proc.ts";
import { formatNumber } from "../peers/tables.ts";
import { median } from "../statistics.ts";
import { type GrowthSubject, growthSubjects } from "./growth-subjects.ts";

export const poolGrowthUsage = `  pool-growth [--servers 100,1000,5000] [--only serf,pool,lb]
      Measure how the cost of a pool grows with its size, beside Serf. The default omits lb, which is
      -lb with HAProxy. Needs three open files per server. $GOSSIPD selects another installation.
`;

const columns = [
  "Servers",
  "Agent",
  "CPU to add all, s",
  "CPU per leave, ms",
  "Time to remove after a leave, s",
  "Time to remove a silent host, s",
  "Slowest ack, ms",
  "Peak memory, MiB",
];

/** Number of servers that leave, and of those that go silent. */
const departures = 5;

/** The time after a leave whose CPU time is attributed to it. */
const leaveInterval: Millis = seconds(2);

/** Time for a new agent to end its warm-up. */
const warmUpTime: Millis = seconds(5);

/** An agent counts as idle once it has used less than this much CPU time in such a period. */
const idle = { cpu: 300, period: seconds(5) } as const;

export async function benchPoolGrowth(args: readonly string[]): Promise<void> {
  const options = {
    servers: { type: "string", default: "100,1000,5000" },
    only: { type: "string", default: "serf,pool" },
  } as const;
  const { only, servers } = parseArgs({ args: [...args], options }).values;
  const sizes = servers.split(",").map((text) => parseInteger("servers", text, 50, 10_000));
  const starters = only.split(",").map((name) => {
    const start = growthSubjects.get(name);
    if (start === undefined)
      throw new Error(`--only: expected some of serf,pool,lb, got "${name}"`);
    return start;
  });
  exitOnSignals();
  printRow(columns);
  printRow(columns.map((title) => (title === "Agent" ? "---" : "---:")));
  for (const size of sizes) {
    for (const start of starters) {
      const subject = await start();
      const values = await measure(subject, size).finally(() => subject.stop());
      const cells = values.map((value) => (value === undefined ? "–" : formatNumber(value)));
      printRow([size.toLocaleString("en-US"), subject.title, ...cells]);
    }
  }
}

/** Returns the values of the numeric {@link columns}. */
async function measure(
  subject: GrowthSubject,
  size: number,
): Promise<readonly (number | undefined)[]> {
  const { ip, kind, pid } = subject.agent;
  const members = new FakeMembers(allocateAddresses(size), size);
  await members.open();
  await members.openServices();
  await pause(warmUpTime);
  const ackTimer = new AckTimer(ip);
  let peakMemory = 0;
  const sampler = setInterval(() => {
    peakMemory = Math.max(peakMemory, readMemory(pid).anonymous);
    ackTimer.ping();
  }, 200);
  try {
    const readCpu = (): Millis => readCpuMillis(pid) + readReapedCpuMillis(pid);
    const cpuAtStart = readCpu();
    await members.pushTo(ip);
    await timeUntilCount(subject, (count) => count === size);
    // The first health checks of an empty pool continue after its servers have been added.
    await waitUntilIdle(readCpu);
    const cpuWhenAdded = readCpu();
    const leaveTime = await timeLeaves(subject, members);
    const cpuPerLeave = (readCpu() - cpuWhenAdded) / departures;
    // Serf relies on the probes of all members, and fake members send none.
    const silentTime = kind === "serf" ? undefined : await timeSilentHosts(subject, members);
    return [
      (cpuWhenAdded - cpuAtStart) / 1_000,
      cpuPerLeave,
      leaveTime / 1_000,
      silentTime && silentTime / 1_000,
      ackTimer.slowest,
      peakMemory,
    ];
  } finally {
    clearInterval(sampler);
    ackTimer.close();
    members.close();
  }
}

/** Gives up after a minute, because a slow machine may never meet the threshold. */
async function waitUntilIdle(readCpu: () => Millis): Promise<void> {
  await pollUntil(async () => {
    const before = readCpu();
    await pause(idle.period);
    return readCpu() - before < idle.cpu;
  }, minutes(1));
}

/** Makes servers leave one at a time, and returns the median time until one is removed. */
async function timeLeaves(subject: GrowthSubject, members: FakeMembers): Promise<Millis> {
  const times: Millis[] = [];
  for (let index = 0; index < departures; index += 1) {
    const before = await subject.countServers();
    members.leave(index, subject.agent.ip);
    times.push(await timeUntilCount(subject, (count) => count < before));
    await pause(leaveInterval);
  }
  return median(times);
}

/**
 * Silences several hosts at once, and returns the median time until one is removed. The agent pings the
 * servers in turn, so the hosts are spread evenly over the sorted names.
 */
async function timeSilentHosts(subject: GrowthSubject, members: FakeMembers): Promise<Millis> {
  const before = await subject.countServers();
  // The names end in the index, and the first members have left.
  const indexes = Array.from({ length: before }, (_, offset) => String(departures + offset)).sort();
  for (let host = 0; host < departures; host += 1)
    members.silence(Number(indexes[Math.floor((host * before) / departures)]));
  return await timeUntilCount(subject, (count) => before - count > departures / 2);
}

function timeUntilCount(
  subject: GrowthSubject,
  isExpected: (count: number) => boolean,
): Promise<Millis> {
  const check = async (): Promise<boolean> => isExpected(await subject.countServers());
  return timeUntil(`${subject.title} applies the change`, check, {
    interval: 20,
    timeout: minutes(3),
  });
}

function printRow(cells: readonly string[]): void {
  process.stdout.write(`| ${cells.join(" | ")} |\n`);
}
