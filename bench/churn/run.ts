import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freshNet } from "../../test/support/harness/loopback.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { pause, pollUntil } from "../../test/support/harness/waiting.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { MemberWatcher } from "../peers/member-watcher.ts";
import { readCpuMillis, readMemory } from "../peers/proc.ts";
import { median } from "../statistics.ts";
import { HeapMonitor } from "./heap-monitor.ts";
import { startChurn } from "./short-lived-members.ts";

export const churnUsage = `  churn [--minutes 20] [--rate 10] [--idle-rounds 5]
      Measure an agent's memory, and its time to detect a killed member, while RATE members join
      and leave per second.
`;

/** Number of real agents that run throughout. The first one is measured. */
const lastingAgents = 4;

/** How long a victim is a member before it is killed in the idle rounds, in ms. */
const idleRoundMillis = 15_000;

/** The same under churn, where each round also yields one row of the report. */
const churnRoundMillis = 55_000;

const detectionLimitMillis = 120_000;

/** The measured agent, and what is needed to add members to its cluster and watch them fail. */
interface Testbed {
  readonly observer: BenchAgent;
  readonly watcher: MemberWatcher;
  readonly heap: HeapMonitor;
  readonly startAgent: (args?: readonly string[]) => Promise<BenchAgent>;
}

/** Compares a cluster under sustained churn with the same cluster when it is idle. */
export async function benchChurn(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      minutes: { type: "string", default: "20" },
      rate: { type: "string", default: "10" },
      "idle-rounds": { type: "string", default: "5" },
    },
  });
  exitOnSignals();
  const net = freshNet();
  const agents: BenchAgent[] = [];
  const startAgent: Testbed["startAgent"] = async (args = []) => {
    const number = agents.length + 1;
    const agent = await BenchAgent.start({
      kind: "gossipd",
      name: `n${number}`,
      ip: net(number),
      args,
    });
    if (agents[0] !== undefined) await agent.client.join([agents[0].gossip], false);
    agents.push(agent);
    return agent;
  };
  const directory = mkdtempSync(join(tmpdir(), "gossipd-bench-"));
  const heap = await HeapMonitor.listen();
  let stopChurn = (): void => {};
  try {
    const configFile = join(directory, "statsd.json");
    writeFileSync(configFile, JSON.stringify({ statsd_addr: heap.address }));
    const observer = await startAgent([`-config-file=${configFile}`]);
    while (agents.length < lastingAgents) await startAgent();
    const lastingIps = agents.map(({ ip }) => ip);
    const testbed = { observer, watcher: new MemberWatcher(), heap, startAgent };
    await testbed.watcher.attach(observer);
    print("| Phase | Minute | Members | Heap, MiB | RSS, MiB | CPU, % of a core | Detection, ms |");
    print("| --- | ---: | ---: | ---: | ---: | ---: | ---: |");
    const idle = await runPhase(
      testbed,
      "idle",
      idleRoundMillis,
      (rounds) => rounds < Number(values["idle-rounds"]),
    );
    stopChurn = await startChurn(freshNet()(1), lastingIps, Number(values.rate));
    const churn = await runPhase(
      testbed,
      "churn",
      churnRoundMillis,
      (_, minutes) => minutes < Number(values.minutes),
    );
    print(
      `\nMedian time to detect a killed member: ${median(idle).toFixed(0)} ms idle, ${median(churn).toFixed(0)} ms under churn.`,
    );
  } finally {
    stopChurn();
    heap.close();
    await Promise.all(agents.map((agent) => agent.end()));
    rmSync(directory, { recursive: true });
  }
}

/** Kills one new member per round and prints a row for it. Returns the detection times. */
async function runPhase(
  testbed: Testbed,
  phase: string,
  roundMillis: number,
  shouldContinue: (rounds: number, minutes: number) => boolean,
): Promise<number[]> {
  const { heap, observer, startAgent } = testbed;
  const startedAt = performance.now();
  const elapsedMinutes = (): number => (performance.now() - startedAt) / 60_000;
  const detections: number[] = [];
  while (shouldContinue(detections.length, elapsedMinutes())) {
    const victim = await startAgent();
    const cpuBefore = readCpuMillis(observer.pid);
    await pause(roundMillis);
    const cpuPercent = (100 * (readCpuMillis(observer.pid) - cpuBefore)) / roundMillis;
    const memory = [heap.takeLowest(), readMemory(observer.pid).rss];
    const detection = await measureDetection(testbed, victim);
    detections.push(detection);
    const { length: members } = await observer.client.members();
    const usage = [...memory, cpuPercent].map((value) => value.toFixed(1));
    print(
      `| ${[phase, elapsedMinutes().toFixed(1), members, ...usage, detection.toFixed(0)].join(" | ")} |`,
    );
  }
  return detections;
}

/** Kills `victim` and returns the time in ms until the observer logs its failure. */
async function measureDetection(
  { observer, watcher }: Testbed,
  victim: BenchAgent,
): Promise<number> {
  let detectedAt: number | undefined;
  const stop = watcher.listen(({ at, kind, member }) => {
    if (kind === "failed" && member === victim.name) detectedAt ??= at;
  });
  const killedAt = performance.now();
  victim.signal("SIGKILL");
  await pollUntil(() => detectedAt !== undefined, detectionLimitMillis);
  stop();
  if (detectedAt === undefined) {
    throw new Error(
      `${observer.name} did not detect the failure within ${detectionLimitMillis} ms`,
    );
  }
  return detectedAt - killedAt;
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}
