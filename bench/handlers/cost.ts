import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { Millis } from "../../src/base/units.ts";
import { type AgentKind, rpcPort } from "../../test/support/harness/agent-process.ts";
import { freshNet } from "../../test/support/harness/loopback.ts";
import { exitOnSignals, ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../test/support/harness/temp-dir.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { allocateAddresses, FakeMembers } from "../peers/fake-members.ts";
import { readCpuMillis, readMemory, readReapedCpuMillis } from "../peers/proc.ts";
import { formatNumber } from "../peers/tables.ts";
import { median } from "../statistics.ts";

export const handlerCostUsage = `  handler-cost [--only runs,changes,failing]
      Measure the CPU time and memory of agents that run scripts, beside Serf. $GOSSIPD selects
      another installation.
`;

/** An agent under test, and the file to which its script appends a line in each run. */
interface Subject {
  readonly agent: BenchAgent;
  readonly log: string;
}

/** What an agent has used during some work. Memory is in MiB. */
interface Usage {
  /** Includes the scripts. */
  readonly cpu: Millis;
  readonly idleMemory: number;
  readonly peakMemory: number;
  readonly lines: readonly string[];
}

type Row = readonly [title: string, values: readonly number[]];

/** The table's columns. Only the first two run user events, which a pool does not affect. */
const setups: readonly { readonly kind: AgentKind; readonly args: readonly string[] }[] = [
  { kind: "serf", args: [] },
  { kind: "gossipd", args: [] },
  { kind: "gossipd", args: ["-handler-pool=role=web"] },
];

/** Time by which an agent has released the memory that it needed to start. */
const settleTime: Millis = 10_000;

const scenarios: Readonly<Record<string, (directory: string) => Promise<readonly Row[]>>> = {
  runs: measureRuns,
  changes: measureChanges,
  failing: measureFailingScript,
};

export async function benchHandlerCost(args: readonly string[]): Promise<void> {
  const all = Object.keys(scenarios).join(",");
  const options = { only: { type: "string", default: all } } as const;
  const names = parseArgs({ args: [...args], options }).values.only.split(",");
  const selected = names.map((name) => {
    const scenario = scenarios[name];
    if (scenario === undefined) throw new Error(`--only: expected some of ${all}, got "${name}"`);
    return scenario;
  });
  exitOnSignals();
  const directory = createTempDir("handler-cost");
  process.on("exit", () => removeTempDir(directory));
  process.stdout.write("| Measurement | Serf | gossipd | With `-handler-pool` |\n");
  process.stdout.write("| --- | ---: | ---: | ---: |\n");
  for (const scenario of selected) {
    for (const [title, values] of await scenario(directory)) {
      const cells = setups.map((_, n) => (values[n] === undefined ? "–" : formatNumber(values[n])));
      process.stdout.write(`| ${title} | ${cells.join(" | ")} |\n`);
    }
  }
}

/** Sends 600 user events, 20 per second, to a handler that only appends a line to a file. */
async function measureRuns(directory: string): Promise<readonly Row[]> {
  const ip = freshNet();
  const sender = await BenchAgent.start({ kind: "serf", name: "sender", ip: ip(1) });
  const subjects = await startSubjects(directory, 2, "user=echo", ip, [`-join=${sender.ip}`]);
  const usage = await measure(subjects, async () => {
    for (let n = 0; n < 600; n += 1) {
      await sender.client.userEvent("e", Buffer.from(String(n)), false);
      await pause(50);
    }
    await pause(1_000);
  });
  await sender.end();
  return [
    ["CPU time per run, ms", usage.map(({ cpu, lines }) => cpu / lines.length)],
    ["Memory before the runs, MiB", usage.map(({ idleMemory }) => idleMemory)],
    ["Peak memory during the runs, MiB", usage.map(({ peakMemory }) => peakMemory)],
  ];
}

/** Drains and restores a server, on a host with 1,000 other processes. The script runs `members`. */
async function measureChanges(directory: string): Promise<readonly Row[]> {
  const changes = 16;
  const ip = freshNet();
  const sleep = "for _ in $(seq 1000); do sleep 120 & done; echo started; wait";
  const sleepers = new ManagedProcess("other processes", ["bash", "-c", sleep], { detached: true });
  await sleepers.waitFor("have started", () => sleepers.stdout.includes("started"));
  const startServer = (n: number, ...args: string[]) =>
    BenchAgent.start({
      kind: "serf",
      name: `web${n}`,
      ip: ip(n),
      args: ["-tag=role=web", ...args],
    });
  const seed = `-join=${ip(1)}`;
  const servers = [await startServer(1), await startServer(2, seed)] as const;
  const script = `from=$(date +%s%3N); serf members >/dev/null && echo $(($(date +%s%3N) - from))`;
  const subjects = await startSubjects(directory, 3, `*=${script}`, ip, [seed]);
  const usage = await measure(subjects, async () => {
    for (let n = 0; n < changes; n += 1) {
      await servers[1].client.setTags(new Map([["state", n % 2 ? "ready" : "draining"]]), []);
      await pause(2_000);
    }
  });
  await Promise.all([sleepers, ...servers].map((it) => it.end()));
  return [
    ["CPU time per change, ms", usage.map(({ cpu }) => cpu / changes)],
    ["Time for `members` in the script, ms", usage.map(({ lines }) => median(lines.map(Number)))],
  ];
}

/** Announces 1,000 servers at once to agents whose script always fails. */
async function measureFailingScript(directory: string): Promise<readonly Row[]> {
  const duration: Millis = 40_000;
  const ips = allocateAddresses(1_000);
  const members = new FakeMembers(ips, ips.length);
  await members.open();
  await members.openServices();
  const subjects = await startSubjects(directory, 3, "*=echo; exit 1", freshNet(), []);
  const usage = await measure(subjects, async () => {
    await Promise.all(subjects.map(({ agent }) => members.pushTo(agent.ip)));
    await pause(duration);
  });
  members.close();
  return [
    ["CPU with a failing script, % of a core", usage.map(({ cpu }) => (100 * cpu) / duration)],
    ["Peak memory with a failing script, MiB", usage.map(({ peakMemory }) => peakMemory)],
  ];
}

/** Starts an agent for each of the first `count` setups. The handler's output goes to its log. */
function startSubjects(
  directory: string,
  count: number,
  handler: string,
  ip: (host: number) => string,
  sharedArgs: readonly string[],
): Promise<Subject[]> {
  return Promise.all(
    setups.slice(0, count).map(async ({ args, kind }, n) => {
      const [name, address] = [`subject${n}`, ip(n + 10)];
      const log = join(directory, address);
      const agent = await BenchAgent.start({
        kind,
        name,
        ip: address,
        env: { SERF_RPC_ADDR: `${address}:${rpcPort}` },
        args: [
          ...args,
          ...sharedArgs,
          `-event-handler=${handler.replace("=", `=exec >>${log}; `)}`,
        ],
      });
      return { agent, log };
    }),
  );
}

/** Measures what the agents use during `work`, and then stops them. */
async function measure(
  subjects: readonly Subject[],
  work: () => Promise<void>,
): Promise<readonly Usage[]> {
  await pause(settleTime);
  const readCpu = (pid: number): Millis => readCpuMillis(pid) + readReapedCpuMillis(pid);
  const records = subjects.map(({ agent, log }) => {
    rmSync(log, { force: true });
    const idleMemory = readMemory(agent.pid).anonymous;
    return { agent, log, cpuBefore: readCpu(agent.pid), idleMemory, peakMemory: idleMemory };
  });
  const sampler = setInterval(() => {
    for (const it of records)
      it.peakMemory = Math.max(it.peakMemory, readMemory(it.agent.pid).anonymous);
  }, 500);
  await work();
  clearInterval(sampler);
  const usage = records.map(({ agent, cpuBefore, idleMemory, log, peakMemory }) => {
    const lines = readFileSync(log, "utf8").split("\n").slice(0, -1);
    return { cpu: readCpu(agent.pid) - cpuBefore, idleMemory, peakMemory, lines };
  });
  await Promise.all(subjects.map(({ agent }) => agent.end()));
  return usage;
}
