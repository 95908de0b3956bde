import { existsSync, readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import type { Millis } from "../../src/base/units.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { LoadGenerator } from "../../test/traffic/support/load-client.ts";
import type { Network } from "../../test/traffic/support/network.ts";
import { Recipe } from "../../test/traffic/support/recipe.ts";
import { SlowStartingServer } from "../../test/traffic/support/slow-starting-server.ts";
import { withNetwork } from "../failover/network.ts";
import { formatMarkdownTable } from "../markdown-table.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { resolveCommand } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { readCpuMillis, readSentTraffic } from "../peers/proc.ts";

export const massDrainUsage = `  mass-drain [--servers 60]
      Stop one, a quarter and half of the servers behind the README's HAProxy at once, and count
      confirmed drains and lost requests. Needs root.
`;

type Row = readonly (string | number)[];

const header: Row = [
  "Servers stopped",
  "Drains confirmed",
  "Slowest confirmation, s",
  "Requests lost",
  "Bystander's CPU, ms",
  "Bystander's traffic, KiB",
];

/** Time between two starts, because all servers share this machine's cores. */
const startInterval: Millis = 600;

/** Time for the gossip and the reloads of a change to end. */
const settleTime: Millis = 5_000;

export async function benchMassDrain(args: readonly string[]): Promise<void> {
  const options = { servers: { type: "string", default: "60" } } as const;
  const { values } = parseArgs({ args: [...args], options });
  const size = parseInteger("servers", values.servers, 8, 200);
  checkNeighbourTable(size + 1);
  exitOnSignals();
  const rows = await withNetwork(size + 1, (network) => runFleet(network, size));
  process.stdout.write(formatMarkdownTable([header, ...rows]));
}

/** All network namespaces share one ARP table, and the kernel drops packets when it is full. */
function checkNeighbourTable(hostCount: number): void {
  const path = "/proc/sys/net/ipv4/neigh/default/gc_thresh3";
  // The setting is visible only in the host's own namespace.
  if (!existsSync(path) || Number(readFileSync(path, "utf8")) >= hostCount ** 2) return;
  throw new Error(
    `the ARP table is too small; raise ${path} to ${hostCount ** 2}, or lower --servers`,
  );
}

async function runFleet(network: Network, size: number): Promise<readonly Row[]> {
  // A real balancer does not compete with its servers for the CPU.
  const host = { ...network.host(0), within: ["nice", "-n", "-15", ...network.host(0).within] };
  const recipe = new Recipe("README", host);
  const program = resolveCommand("gossipd");
  const servers: SlowStartingServer[] = [];
  const fillPool = async (): Promise<void> => {
    for (let index = servers.length + 1; index <= size; index += 1) {
      servers.push(
        new SlowStartingServer({
          ...network.host(index),
          name: `web${index}`,
          program,
          seed: host.ip,
        }),
      );
      await pause(startInterval);
    }
    const countListed = () => recipe.readFile("web.cfg").match(/^\s*server /gm)?.length;
    await eventually("all servers are in rotation", () => countListed() === size);
    await pause(settleTime);
  };
  let balancer: BenchAgent | undefined;
  try {
    await recipe.waitUntilStarted();
    balancer = await BenchAgent.start({
      ...host,
      ...recipe.agentOptions,
      kind: "gossipd",
      name: "lb",
    });
    const rows: Row[] = [];
    for (const count of [1, Math.floor(size / 4), Math.floor(size / 2)]) {
      await fillPool();
      rows.push(await measureStop(recipe, servers, count));
      servers.splice(-count);
    }
    return rows;
  } finally {
    await Promise.all([balancer?.end(), ...servers.map((server) => server.kill())]);
    await recipe.stop();
  }
}

/** Stops the last `count` servers. The first server is the bystander. */
async function measureStop(
  { target }: Recipe,
  servers: readonly SlowStartingServer[],
  count: number,
): Promise<Row> {
  const { pid } = (servers[0] as SlowStartingServer).agent;
  const stopping = servers.slice(-count);
  const load = LoadGenerator.start({ target, clients: { fresh: 10, report: 15 }, rate: 50 });
  await load.waitForRequests(100);
  const before = { cpu: readCpuMillis(pid), bytes: readSentTraffic(pid).bytes };
  await Promise.all(stopping.map((server) => server.stop()));
  const cpu = readCpuMillis(pid) - before.cpu;
  const bytes = readSentTraffic(pid).bytes - before.bytes;
  await pause(settleTime);
  const { lost } = await load.stop();
  const times = stopping.flatMap((server) => findConfirmationTime(server) ?? []);
  return [
    `${count} of ${servers.length}`,
    times.length,
    times.length > 0 ? (Math.max(...times) / 1_000).toFixed(1) : "–",
    lost.length,
    Math.round(cpu),
    Math.round(bytes / 1_024),
  ];
}

function findConfirmationTime({ agent }: SlowStartingServer): Millis | undefined {
  const match = /finished draining this member.* elapsedMs=(\d+)/.exec(agent.combinedOutput);
  return match === null ? undefined : Number(match[1]);
}
