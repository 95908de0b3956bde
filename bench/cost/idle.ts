import { execFileSync } from "node:child_process";
import { parseArgs } from "node:util";
import { gossipdBin } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals, ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { type Host, Network } from "../../test/traffic/support/network.ts";
import { readCpuMillis, readMemory } from "../peers/proc.ts";
import { median } from "../statistics.ts";
import { BareSite } from "./bare-site.ts";
import { install } from "./installation.ts";
import { ReadmeSite } from "./readme-site.ts";

export const idleUsage = `  idle [--node 26] [--seconds 120]
      Measure the CPU time of idle agents beside Serf's, also on hosts with 500 interfaces, and
      as web servers behind the README's HAProxy, beside bare Node.js with the same traffic.
`;

const clusterSize = 5;
const extraInterfaces = 500;
const warmUpMillis = 60_000;

interface Row {
  readonly title: string;
  readonly agents: readonly ManagedProcess[];
  /** The title of the row that has the same program's plain agents. */
  readonly baseline: string;
}

/**
 * Runs a cluster of each program at the same time, with a network namespace for each agent. In each
 * cluster, two of the five hosts have as many interfaces as a container host. Each installation of
 * gossipd also runs the README's site, as a second cluster of the same size. Its Node.js runs a
 * bare copy of that site as a third.
 */
export async function benchIdle(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      node: { type: "string", default: "26" },
      seconds: { type: "string", default: "120" },
    },
  });
  const seconds = Number(values.seconds);
  if (!(seconds > 0)) throw new Error(`--seconds: expected a number, got "${values.seconds}"`);
  exitOnSignals();
  const archive = await install(values.node, "image");
  process.on("exit", () => archive.remove());
  const installations = [
    {
      title: `npm package (Node.js ${process.versions.node})`,
      program: gossipdBin,
      node: process.execPath,
    },
    { title: `archive (Node.js ${values.node})`, program: archive.gossipd, node: archive.node },
  ];
  const rows = await startCluster("Serf", "serf");
  const sites: (ReadmeSite | BareSite)[] = [];
  try {
    for (const { node, program, title } of installations) {
      rows.push(...(await startCluster(title, program)));
      const site = new ReadmeSite(createNetwork());
      sites.push(site);
      const agents = await site.start(program);
      rows.push({ title: `${title}, README's web server`, agents, baseline: title });
      const bareSite = new BareSite(createNetwork());
      sites.push(bareSite);
      const bareServers = await bareSite.start(node);
      rows.push({ title: `${title}, bare Node.js server`, agents: bareServers, baseline: title });
    }
    await pause(warmUpMillis);
    const results = await Promise.all(rows.map((row) => measure(row, seconds)));
    process.stdout.write("| Agent | CPU, ms/s | × Serf | × plain agent | Memory, MiB |\n");
    process.stdout.write("| --- | ---: | ---: | ---: | ---: |\n");
    for (const { baseline, cpu, memory, title } of results) {
      const baselines = [results[0], results.find((result) => result.title === baseline)];
      const figures = [cpu, ...baselines.map((base) => cpu / (base?.cpu ?? Number.NaN)), memory];
      process.stdout.write(`| ${title} | ${figures.map((n) => n.toFixed(2)).join(" | ")} |\n`);
    }
  } finally {
    await Promise.all(sites.map((site) => site.stop()));
    await Promise.all(rows.flatMap(({ agents }) => agents.map((agent) => agent.kill())));
  }
}

/** Returns three rows, the first of which has the agents on plain hosts. */
async function startCluster(title: string, program: string): Promise<Row[]> {
  const network = createNetwork();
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
    { title, agents: agents.slice(2), baseline: title },
    { title: `${crowded}, fixed address`, agents: agents.slice(0, 1), baseline: title },
    { title: `${crowded}, automatic address`, agents: agents.slice(1, 2), baseline: title },
  ];
}

function createNetwork(): Network {
  const network = new Network(clusterSize);
  process.on("exit", () => network.remove());
  return network;
}

function addInterfaces({ within: [program = "", ...args] }: Host): void {
  const pairs = Array.from(
    { length: extraInterfaces / 2 },
    (_, n) => `link add a${n} type veth peer name b${n}\nlink set a${n} up\nlink set b${n} up\n`,
  );
  execFileSync(program, [...args, "ip", "-batch", "-"], { input: pairs.join("") });
}

async function measure(row: Row, seconds: number): Promise<Row & { cpu: number; memory: number }> {
  const { agents } = row;
  const readTotal = (): number => agents.reduce((sum, { pid }) => sum + readCpuMillis(pid), 0);
  const before = readTotal();
  await pause(seconds * 1_000);
  const cpu = (readTotal() - before) / seconds / agents.length;
  return { ...row, cpu, memory: median(agents.map(({ pid }) => readMemory(pid).dirty)) };
}
