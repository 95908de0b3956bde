import { parseArgs } from "node:util";
import { type Millis, minutes } from "../../src/base/units.ts";
import { AgentProcess } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals, ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { LoadGenerator } from "../../test/traffic/support/load-client.ts";
import type { LoadReport } from "../../test/traffic/support/load-recorder.ts";
import type { Host, Network } from "../../test/traffic/support/network.ts";
import { Recipe, type RecipeName } from "../../test/traffic/support/recipe.ts";
import { withNetwork } from "../failover/network.ts";
import { readVersion, resolveCommand } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { SampleTable } from "./sample-table.ts";
import { applicationPort, type Fault, SiteServer } from "./site-server.ts";

export const overloadUsage = `  overload [--rounds 2] [--only REGEXP]
      Count the requests that HAProxy serves and loses in a traffic surge, with a slow or locked
      database, with dead agents and with a blocked gossip port. Compares the README's script, -lb
      and a fixed list of servers. --only selects incidents by title. Needs root.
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
  readonly duration: Millis;
  /**
   * Whether each application has a separate agent. The cluster then also has a member that is no
   * server, because a balancer that is alone keeps all of its servers anyway.
   */
  readonly hasSeparateAgents?: true;
  strike(site: Site): unknown;
}

interface Site {
  readonly network: Network;
  readonly servers: readonly SiteServer[];
  /** The servers' agents. A fixed list has none. */
  readonly agents: readonly AgentProcess[];
}

const setups: readonly Setup[] = [
  { title: "`-handler-pool`", recipe: "README", hasAgents: true },
  { title: "`-lb`", recipe: "lb-haproxy", hasAgents: true },
  { title: "Fixed list", recipe: "README", hasAgents: false },
];

const poolSize = 4;
const workTime: Millis = 100;
const settleTime: Millis = 5_000;
const gossipPort = 7_946;

/** In these incidents, a response takes longer than the readiness check's timeout of one second. */
const overload = (fault: Fault) => ({
  duration: 30_000,
  strike: ({ servers }: Site) => Promise.all(servers.map((server) => server.setFault(fault))),
});

/**
 * These incidents outlast the five minutes for which a pool disputes a failure. The load needs three
 * servers, so it shows whether the pool shrinks.
 */
const agentOutage = {
  rate: 6 * poolSize,
  clients: 6 * poolSize,
  duration: minutes(6),
  hasSeparateAgents: true,
} as const;

const incidents: readonly Incident[] = [
  { title: "Surge", rate: 16 * poolSize, clients: 16 * poolSize, ...overload({}) },
  {
    title: "Slow database",
    rate: 4 * poolSize,
    clients: 4 * poolSize,
    ...overload({ delay: 1_200 }),
  },
  // There are enough clients for requests to keep arriving throughout the stall.
  { title: "Stall", rate: 4 * poolSize, clients: 100 * poolSize, ...overload({ stall: 18_000 }) },
  {
    title: "Dead agents",
    ...agentOutage,
    strike: ({ agents }) => killOneByOne(agents),
  },
  {
    title: "Blocked gossip port",
    ...agentOutage,
    strike: ({ network, servers }) => servers.map(({ host }) => network.isolate(host, gossipPort)),
  },
];

export async function benchOverload(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: "string", default: "2" }, only: { type: "string", default: "" } },
  });
  const rounds = parseInteger("rounds", values.rounds, 1, 25);
  const selected = incidents.filter(({ title }) => new RegExp(values.only, "i").test(title));
  if (selected.length === 0) throw new Error(`--only ${values.only} matches no incident`);
  exitOnSignals();
  process.stdout.write(
    `gossipd ${readVersion("gossipd")}, Node.js ${process.version}, ${rounds} rounds\n\n`,
  );
  const table = new SampleTable(setups.map(({ title }) => title));
  const measure = async (incident: Incident, setup: Setup): Promise<void> => {
    const { lost, succeeded } = await withNetwork(2 + poolSize, (network) =>
      playIncident(incident, setup, network),
    );
    table.record(`${incident.title}, requests served`, setup.title, succeeded);
    table.record(`${incident.title}, requests lost`, setup.title, lost.length);
  };
  for (let round = 0; round < rounds; round += 1) {
    // The applications only wait for timers, so the set-ups can run side by side.
    for (const incident of selected)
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
  const servers = network.hosts.slice(2).map((each) => new SiteServer(each, workTime));
  let balancer: AgentProcess | undefined;
  let agents: readonly AgentProcess[] = [];
  try {
    await recipe.waitUntilStarted();
    if (setup.hasAgents) {
      const options = { ...host, ...recipe.agentOptions, name: "lb" };
      balancer = new AgentProcess([...resolveCommand("gossipd"), "agent"], options);
      await balancer.waitUntilStarted();
      if (incident.hasSeparateAgents) {
        await startWorker(network.host(1), host);
        for (const server of servers) server.start();
        agents = servers.map((server) => server.startAgent(host));
      } else agents = servers.map((server) => server.startWithGossipd(host));
    } else {
      for (const server of servers) server.start();
      await writeFixedList(recipe, servers);
    }
    await waitUntilAllServe(recipe, servers);
    await pause(settleTime);
    await incident.strike({ network, servers, agents });
    const load = startLoad(recipe, incident);
    await pause(incident.duration);
    return await load.stop();
  } finally {
    await balancer?.end();
    await recipe.stop();
  }
}

/** Agents rarely die at the same instant, and a pool treats that as a mass failure. */
async function killOneByOne(agents: readonly AgentProcess[]): Promise<void> {
  for (const agent of agents) {
    await agent.kill();
    await pause(2_000);
  }
}

async function startWorker(host: Host, seed: Host): Promise<void> {
  const options = { ...host, name: "worker", args: [`-retry-join=${seed.ip}`] };
  await new AgentProcess([...resolveCommand("gossipd"), "agent"], options).waitUntilStarted();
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
