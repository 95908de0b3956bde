import { parseArgs } from "node:util";
import type { Millis } from "../../src/base/units.ts";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { browserClients, LoadGenerator } from "../../test/traffic/support/load-client.ts";
import type { Network } from "../../test/traffic/support/network.ts";
import { ScriptProxy } from "../../test/traffic/support/script-proxy.ts";
import { SlowStartingServer } from "../../test/traffic/support/slow-starting-server.ts";
import { withNetwork } from "../failover/network.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { resolveCommand } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { median } from "../statistics.ts";
import { measureDrains } from "./drain.ts";

export const handlerPoolUsage = `  handler-pool [--rounds 3]
      Count the requests that a join and a leave script lose in a deploy, and measure the time until
      a silent host is removed, in turns with Serf: with a separate agent and with "gossipd run",
      each without and with -handler-pool. Also time "gossipd drain" for
      an idle server with the README's scripts. Needs root.
`;

interface Setup {
  readonly kind: AgentKind;
  /** Whether the balancer has `-handler-pool`. Its servers then have a `port` tag and a check. */
  readonly hasPool?: boolean;
  /** Whether the servers run `gossipd agent` beside their application, instead of `gossipd run`. */
  readonly isSidecar?: boolean;
}

interface Sample {
  readonly lost: number;
  readonly removal: Millis;
}

const setups: Readonly<Record<string, Setup>> = {
  Serf: { kind: "serf" },
  "`gossipd agent`": { kind: "gossipd", isSidecar: true },
  "`gossipd run`": { kind: "gossipd" },
  "`gossipd agent`, a check and `-handler-pool`": {
    kind: "gossipd",
    isSidecar: true,
    hasPool: true,
  },
  "`gossipd run` and `-handler-pool`": { kind: "gossipd", hasPool: true },
};

const poolSize = 3;

export async function benchHandlerPool(args: readonly string[]): Promise<void> {
  const options = { rounds: { type: "string", default: "3" } } as const;
  const rounds = parseInteger(
    "rounds",
    parseArgs({ args: [...args], options }).values.rounds,
    1,
    25,
  );
  exitOnSignals();
  const columns = Object.values(setups).map((setup) => ({ setup, samples: [] as Sample[] }));
  for (let round = 0; round < rounds; round += 1) {
    for (const { samples, setup } of columns)
      samples.push(await withNetwork(1 + 2 * poolSize, (network) => measure(setup, network)));
  }
  const drainTimes = await withNetwork(3, (network) => measureDrains(network, 5 * rounds));
  const listMedians = (key: keyof Sample): number[] =>
    columns.map(({ samples }) => median(samples.map((sample) => sample[key])));
  const rows = [
    ["The same two scripts", ...Object.keys(setups)],
    ["---", ...columns.map(() => "---:")],
    ["Requests lost while three servers are replaced", ...listMedians("lost")],
    [
      "A host goes silent, until the leave script starts",
      ...listMedians("removal").map(formatSeconds),
    ],
  ];
  process.stdout.write(`Medians of ${rounds} rounds. The clients are 50 requests per second on new connections, ${browserClients.idle} browsers
with idle keep-alive connections and ${browserClients.preconnect} with unused ones. HAProxy neither checks nor retries;
"option redispatch" can hide the loss, but many configurations lack it.

${rows.map((cells) => `| ${cells.join(" | ")} |\n`).join("")}
"gossipd drain" of an idle server with the README's scripts, ${drainTimes.length} times: median ${formatSeconds(median(drainTimes))}, maximum ${formatSeconds(Math.max(...drainTimes))}
`);
}

function formatSeconds(millis: Millis): string {
  return `${(millis / 1_000).toFixed(2)} s`;
}

async function measure(
  { hasPool = false, isSidecar = false, kind }: Setup,
  network: Network,
): Promise<Sample> {
  const host = network.host(0);
  const proxy = new ScriptProxy("haproxy", host);
  const servers: SlowStartingServer[] = [];
  const clients = { fresh: 5, ...browserClients };
  const load = LoadGenerator.start({ target: proxy.target, clients, rate: 50 });
  const addServer = async (): Promise<void> => {
    const index = servers.length + 1;
    const name = `web${index}`;
    const program = kind === "serf" ? kind : resolveCommand(kind);
    const options = { name, program, isSidecar, hasCheck: hasPool, hasPortTag: hasPool };
    servers.push(new SlowStartingServer({ ...network.host(index), ...options, seed: host.ip }));
    await eventually(`${name} serves`, () => load.responseCount(name) > 0);
  };
  let agent: BenchAgent | undefined;
  try {
    await proxy.waitUntilStarted();
    agent = await BenchAgent.start({
      ...host,
      kind,
      name: "lb",
      args: [...(hasPool ? ["-handler-pool=role=web"] : []), ...proxy.handlerFlags],
    });
    await Promise.all(Array.from({ length: poolSize }, addServer));
    await load.waitForBrowsers();
    const lostBefore = load.lost;
    for (const old of [...servers]) {
      await addServer();
      await old.stop();
    }
    await eventually("the old servers are removed", () => proxy.listServers().length === poolSize);
    await load.waitForBrowsers();
    // The random pause keeps the failure from coinciding with the probe interval.
    await pause(1_000 * Math.random());
    const lost = (await load.stop()).lost.length - lostBefore;
    const silentSince = Date.now();
    network.setLink(network.host(servers.length), false);
    const findRun = () => proxy.listRuns("member-failed", `web${servers.length}`)[0];
    return { lost, removal: (await eventually("the leave script starts", findRun)) - silentSince };
  } finally {
    await Promise.all([load.stop(), agent?.end(), ...servers.map((server) => server.kill())]);
    await proxy.stop();
  }
}
