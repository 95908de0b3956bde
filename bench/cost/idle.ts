import { execFileSync } from "node:child_process";
import { parseArgs } from "node:util";
import { gossipdBin } from "../../test/support/harness/agent-process.js";
import { exitOnSignals, ManagedProcess } from "../../test/support/harness/managed-process.js";
import { pause } from "../../test/support/harness/waiting.js";
import { type Host, Network } from "../../test/traffic/support/network.js";
import { readCpuMillis, readMemory } from "../peers/proc.js";
import { median } from "../statistics.js";
import { install } from "./installation.js";

export const idleUsage = `  idle [--node 24] [--seconds 120]
      Measure the CPU time of idle agents beside Serf's, also on hosts with 500 interfaces.
`;

const clusterSize = 5;
const extraInterfaces = 500;
const warmUpMillis = 60_000;

interface Row {
  readonly title: string;
  readonly agents: readonly ManagedProcess[];
}

/**
 * Runs a cluster of each program at the same time, with a network namespace for each agent. In each
 * cluster, two of the five hosts have as many interfaces as a container host.
 */
export async function benchIdle(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      node: { type: "string", default: "24" },
      seconds: { type: "string", default: "120" },
    },
  });
  const seconds = Number(values.seconds);
  if (!(seconds > 0)) throw new Error(`--seconds: expected a number, got "${values.seconds}"`);
  exitOnSignals();
  const archive = await install(values.node, "image");
  process.on("exit", () => archive.remove());
  const rows = [
    ...(await startCluster("Serf", "serf")),
    ...(await startCluster(`npm package (Node.js ${process.versions.node})`, gossipdBin)),
    ...(await startCluster(`archive (Node.js ${values.node})`, archive.gossipd)),
  ];
  try {
    await pause(warmUpMillis);
    const results = await Promise.all(rows.map((row) => measure(row, seconds)));
    process.stdout.write("| Agent | CPU, ms/s | × Serf | × plain host | Memory, MiB |\n");
    process.stdout.write("| --- | ---: | ---: | ---: | ---: |\n");
    for (const [index, { cpu, memory, title }] of results.entries()) {
      const baselines = [results[0], results[index - (index % 3)]];
      const figures = [cpu, ...baselines.map((base) => cpu / (base?.cpu ?? Number.NaN)), memory];
      process.stdout.write(`| ${title} | ${figures.map((n) => n.toFixed(2)).join(" | ")} |\n`);
    }
  } finally {
    await Promise.all(rows.flatMap(({ agents }) => agents.map((agent) => agent.kill())));
  }
}

/** Returns three rows, the first of which has the agents on plain hosts. */
async function startCluster(title: string, program: string): Promise<Row[]> {
  const network = new Network(clusterSize);
  process.on("exit", () => network.remove());
  const agents: ManagedProcess[] = [];
  for (const [index, host] of network.hosts.entries()) {
    if (index < 2) addInterfaces(host);
    const flag = index === 0 ? `-bind=${host.ip}` : `-join=${network.host(0).ip}`;
    const agent = new ManagedProcess(title, [program, "agent", `-node=n${index}`, flag], host);
    await agent.waitFor("runs", () => agent.stdout.includes("Log data will now stream in"));
    agents.push(agent);
  }
  const crowded = `${title}, ${extraInterfaces} interfaces`;
  return [
    { title, agents: agents.slice(2) },
    { title: `${crowded}, fixed address`, agents: agents.slice(0, 1) },
    { title: `${crowded}, automatic address`, agents: agents.slice(1, 2) },
  ];
}

function addInterfaces({ within: [program = "", ...args] }: Host): void {
  const pairs = Array.from(
    { length: extraInterfaces / 2 },
    (_, n) => `link add a${n} type veth peer name b${n}\nlink set a${n} up\nlink set b${n} up\n`,
  );
  execFileSync(program, [...args, "ip", "-batch", "-"], { input: pairs.join("") });
}

async function measure(
  { agents, title }: Row,
  seconds: number,
): Promise<{ title: string; cpu: number; memory: number }> {
  const readTotal = (): number => agents.reduce((sum, { pid }) => sum + readCpuMillis(pid), 0);
  const before = readTotal();
  await pause(seconds * 1_000);
  const cpu = (readTotal() - before) / seconds / agents.length;
  return { title, cpu, memory: median(agents.map(({ pid }) => readMemory(pid).dirty)) };
}
