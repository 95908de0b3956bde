import { parseArgs } from "node:util";
import type { Millis } from "../../src/base/units.ts";
import { AgentProcess } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals, ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { LoadGenerator } from "../../test/traffic/support/load-client.ts";
import type { LoadReport } from "../../test/traffic/support/load-recorder.ts";
import type { Network } from "../../test/traffic/support/network.ts";
import { Recipe, type RecipeName } from "../../test/traffic/support/recipe.ts";
import { withNetwork } from "../failover/network.ts";
import { readVersion, resolveCommand } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { SampleTable } from "./sample-table.ts";
import { applicationPort, type Fault, SiteServer } from "./site-server.ts";

export const overloadUsage = `  overload [--rounds 2]
      Count the requests that HAProxy serves and loses in a traffic surge and with a slow or locked
      database, with the README's script, with -lb and with a fixed list of servers. Needs root.
`;

interface Setup {
  readonly title: string;
  readonly recipe: RecipeName;
  readonly hasAgents: boolean;
}

interface Incident {
  readonly title: string;
  /** The number of requests per second, unless all clients are waiting for a response. */
  readonly rate: number;
  readonly clients: number;
  readonly fault: Fault;
}

const setups: readonly Setup[] = [
  { title: "`-handler-pool`", recipe: "README", hasAgents: true },
  { title: "`-lb`", recipe: "lb-haproxy", hasAgents: true },
  { title: "Fixed list", recipe: "README", hasAgents: false },
];

const poolSize = 4;
const workTime: Millis = 100;
const settleTime: Millis = 5_000;
const incidentTime: Millis = 30_000;

/** In each incident, a response takes longer than the readiness check's timeout of one second. */
const incidents: readonly Incident[] = [
  { title: "Surge", rate: 16 * poolSize, clients: 16 * poolSize, fault: {} },
  { title: "Slow database", rate: 4 * poolSize, clients: 4 * poolSize, fault: { delay: 1_200 } },
  // There are enough clients for requests to keep arriving throughout the stall.
  { title: "Stall", rate: 4 * poolSize, clients: 100 * poolSize, fault: { stall: 18_000 } },
];

export async function benchOverload(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: "string", default: "2" } },
  });
  const rounds = parseInteger("rounds", values.rounds, 1, 25);
  exitOnSignals();
  process.stdout.write(
    `gossipd ${readVersion("gossipd")}, Node.js ${process.version}, ${rounds} rounds\n\n`,
  );
  const table = new SampleTable(setups.map(({ title }) => title));
  const measure = async (incident: Incident, setup: Setup): Promise<void> => {
    const { lost, succeeded } = await withNetwork(1 + poolSize, (network) =>
      playIncident(incident, setup, network),
    );
    table.record(`${incident.title}, requests served`, setup.title, succeeded);
    table.record(`${incident.title}, requests lost`, setup.title, lost.length);
  };
  for (let round = 0; round < rounds; round += 1) {
    // The applications only wait for timers, so the set-ups can run side by side.
    for (const incident of incidents)
      await Promise.all(setups.map((setup) => measure(incident, setup)));
  }
  process.stdout.write(table.format());
}

async function playIncident(
  incident: Incident,
  setup: Setup,
  network: Network,
): Promise<LoadReport> {
  const host = network.host(0);
  const recipe = new Recipe(setup.recipe, host);
  const servers = network.hosts.slice(1).map((each) => new SiteServer(each, workTime));
  let balancer: AgentProcess | undefined;
  try {
    await recipe.waitUntilStarted();
    if (setup.hasAgents) {
      const options = { ...host, ...recipe.agentOptions, name: "lb" };
      balancer = new AgentProcess([...resolveCommand("gossipd"), "agent"], options);
      await balancer.waitUntilStarted();
      for (const server of servers) server.startWithGossipd(host);
    } else {
      for (const server of servers) server.start();
      await writeFixedList(recipe, servers);
    }
    await waitUntilAllServe(recipe, servers);
    await pause(settleTime);
    for (const server of servers) await server.setFault(incident.fault);
    const load = startLoad(recipe, incident);
    await pause(incidentTime);
    return await load.stop();
  } finally {
    await balancer?.end();
    await recipe.stop();
  }
}

/** Runs the README's script once, so that the proxy has the same configuration as with an agent. */
async function writeFixedList(
  { agentOptions }: Recipe,
  servers: readonly SiteServer[],
): Promise<void> {
  const lines = servers.map(({ host, name }) => `${name}\t${host.ip}\t${applicationPort}\tweb`);
  const env = { ...agentOptions.env, SERF_POOL_SERVERS: lines.join("\n") };
  const script = new ManagedProcess("update.sh", [`${agentOptions.env.LB_DIR}/update.sh`], { env });
  if ((await script.exited) !== 0) throw new Error(`update.sh failed: ${script.combinedOutput}`);
}

async function waitUntilAllServe(recipe: Recipe, servers: readonly SiteServer[]): Promise<void> {
  const load = startLoad(recipe, { clients: servers.length, rate: servers.length });
  try {
    for (const { name } of servers)
      await eventually(`${name} serves`, () => load.responseCount(name) > 0);
  } finally {
    await load.stop();
  }
}

function startLoad(
  { target }: Recipe,
  { clients, rate }: Pick<Incident, "clients" | "rate">,
): LoadGenerator {
  return LoadGenerator.start({
    target,
    clients: { fresh: clients },
    rate,
    requestTimeout: 30_000,
  });
}
