import { cpus } from "node:os";
import { parseArgs } from "node:util";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { withNetwork } from "../failover/network.ts";
import { kinds as allKinds } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { HandlerCluster } from "./handler-cluster.ts";
import { ReactionTable } from "./reaction-table.ts";

export const handlersUsage = `  handlers [--only 5,30,small] [--rounds 10] [--no-serf]
      Measure the time from a join, a leave or a killed container until a shell handler starts on
      another host, in turns with Serf. --only takes cluster sizes, and "small" for clusters that
      lose most of their members. Needs root.
`;

interface Settings {
  readonly rounds: number;
  readonly kinds: readonly AgentKind[];
}

/** Clusters in which too few members survive to confirm a crash. */
const smallClusters = [
  { size: 2, killed: 1 },
  { size: 3, killed: 1 },
  { size: 4, killed: 3 },
];

/** Runs the benchmark and prints its table, including the samples so far if a round fails. */
export async function benchHandlers(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string", default: "5,30,small" },
      rounds: { type: "string", default: "10" },
      "no-serf": { type: "boolean", default: false },
    },
  });
  // The limits keep the hosts within one /24 subnet.
  const settings: Settings = {
    rounds: parseInteger("rounds", values.rounds, 1, 25),
    kinds: values["no-serf"] ? ["gossipd"] : allKinds,
  };
  const sizes = values.only
    .split(",")
    .map((size) => (size === "small" ? size : parseInteger("only", size, 3, 50)));
  exitOnSignals();
  const machine = `${cpus().length} x ${cpus()[0]?.model ?? "?"}`;
  process.stdout.write(`Node.js ${process.version}, ${machine}, ${settings.rounds} rounds\n`);
  const table = new ReactionTable();
  try {
    for (const size of sizes) {
      if (size === "small") await measureSmallClusters(settings, table);
      else await measureChanges(size, settings, table);
    }
  } finally {
    process.stdout.write(
      `Seconds until the handler starts: median / 95th percentile\n\n${table.format()}`,
    );
  }
}

/** Measures each change to the last of `size` members. The implementations take turns. */
function measureChanges(
  size: number,
  { kinds, rounds }: Settings,
  table: ReactionTable,
): Promise<void> {
  const victimKinds = {
    serf: ["serf"],
    gossipd: ["gossipd", ...kinds.filter((kind) => kind === "serf")],
  } as const;
  const victimCount = 2 * rounds * kinds.flatMap((kind) => victimKinds[kind]).length;
  return withNetwork(kinds.length * (size - 1) + victimCount, async (network) => {
    const freeHosts = [...network.hosts];
    const clusters = kinds.map((kind) => ({
      kind,
      cluster: new HandlerCluster(network, freeHosts),
    }));
    try {
      for (const { kind, cluster } of clusters) await cluster.form(kind, size - 1);
      for (let round = 0; round < rounds; round += 1) {
        for (const { kind, cluster } of clusters) {
          for (const victim of victimKinds[kind]) {
            const record = (change: string, millis: number): void =>
              table.record(`${size} members, ${change}`, victim === kind ? kind : "mixed", millis);
            const leaver = await cluster.join(victim);
            record("join", leaver.millis);
            record("leave", await cluster.leave(leaver.agent));
            const killed = await cluster.join(victim, ["-tag=state=ready"]);
            record("join with state=ready", killed.millis);
            record("container killed", await cluster.kill([killed.agent]));
          }
        }
      }
    } finally {
      await Promise.all(clusters.map(({ cluster }) => cluster.stop()));
    }
  });
}

/** Forms new clusters for each round. They wait for their handlers concurrently, which takes no CPU time. */
async function measureSmallClusters(
  { kinds, rounds }: Settings,
  table: ReactionTable,
): Promise<void> {
  const cases = smallClusters.flatMap((shape) => kinds.map((kind) => ({ ...shape, kind })));
  const hostCount = cases.reduce((sum, { size }) => sum + size, 0);
  for (let round = 0; round < rounds; round += 1) {
    await withNetwork(hostCount, async (network) => {
      const freeHosts = [...network.hosts];
      const runs = cases.map((each) => ({
        ...each,
        cluster: new HandlerCluster(network, freeHosts),
      }));
      try {
        for (const { cluster, kind, size } of runs) await cluster.form(kind, size);
        const results = await Promise.all(
          runs.map(async (run) => ({
            ...run,
            millis: await run.cluster.kill(run.cluster.agents.slice(-run.killed)),
          })),
        );
        for (const { kind, killed, millis, size } of results) {
          table.record(`${size} members, ${killed} killed`, kind, millis);
        }
      } finally {
        await Promise.all(runs.map(({ cluster }) => cluster.stop()));
      }
    });
  }
}
