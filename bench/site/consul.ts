import { spawnSync } from "node:child_process";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import type { Millis } from "../../src/base/units.ts";
import { exitOnSignals, type ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../test/support/harness/temp-dir.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import type { Network } from "../../test/traffic/support/network.ts";
import { withCpuLock } from "../failover/cpu-lock.ts";
import { withNetwork } from "../failover/network.ts";
import { readVersion } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { readMemory } from "../peers/proc.ts";
import {
  type ClusterLayout,
  createConsulDiscovery,
  createGossipdDiscovery,
  type Discovery,
  serverListFile,
} from "./discovery.ts";
import { SampleTable } from "./sample-table.ts";
import { SiteServer } from "./site-server.ts";

export const consulUsage = `  consul [--consul PROGRAM] [--rounds 3]
      Measure the time until a change of a web server reaches a balancer's script, and the agents'
      memory, beside Consul with the same health check and a watch. Needs root.
`;

/** The seed, the balancer and five web servers. */
const hostCount = 7;

/** Minimum time between two changes, so that each one happens in a quiet cluster. */
const settleTime: Millis = 3_000;

/** How long a host is silent. Both programs declare it failed within this time. */
const outageTime: Millis = 15_000;

/** A host that returns may have to wait for several of Serf's reconnect intervals of 30 s. */
const changeTimeout: Millis = 180_000;

/** Runs the benchmark and returns the exit code. Prints the samples so far if a round fails. */
export async function benchConsul(args: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      consul: { type: "string", default: "consul" },
      rounds: { type: "string", default: "3" },
    },
  });
  const rounds = parseInteger("rounds", values.rounds, 1, 25);
  // npm runs scripts in the checkout, and sets INIT_CWD to the user's directory.
  const program = values.consul.includes("/")
    ? resolve(process.env.INIT_CWD ?? ".", values.consul)
    : values.consul;
  const [version] = /^Consul .*/.exec(String(spawnSync(program, ["version"]).stdout)) ?? [];
  if (version === undefined) {
    process.stderr.write(
      `"${program} version" did not print a Consul version; install Consul, or pass its path with --consul\n`,
    );
    return 1;
  }
  exitOnSignals();
  const discoveries = [
    createGossipdDiscovery("gossipd", []),
    createGossipdDiscovery("With `-check-fall 1`", ["-check-fall=1"]),
    createConsulDiscovery(version, program),
  ];
  const table = new SampleTable(discoveries.map(({ title }) => title));
  const runRound = async (discovery: Discovery): Promise<void> => {
    const directory = createTempDir("discovery");
    try {
      await withNetwork(hostCount, (network) =>
        new Round(discovery, network, directory, table).run(),
      );
    } finally {
      removeTempDir(directory);
    }
  };
  process.stdout.write(
    `gossipd ${readVersion("gossipd")}, Node.js ${process.version}, ${rounds} rounds\n\n`,
  );
  try {
    for (let round = 0; round < rounds; round += 1) await Promise.all(discoveries.map(runRound));
  } finally {
    process.stdout.write(table.format());
  }
  return 0;
}

/**
 * Forms a cluster and makes each change once. Clusters run side by side, but take turns to start
 * processes, which is the only step that needs much CPU time.
 */
class Round {
  readonly #discovery: Discovery;
  readonly #network: Network;
  readonly #layout: ClusterLayout;
  readonly #listPath: string;
  readonly #table: SampleTable;

  constructor(discovery: Discovery, network: Network, directory: string, table: SampleTable) {
    this.#discovery = discovery;
    this.#network = network;
    this.#layout = { seed: network.host(0), balancer: network.host(1), directory };
    this.#listPath = join(directory, serverListFile);
    this.#table = table;
    writeFileSync(this.#listPath, "");
  }

  async run(): Promise<void> {
    const network = this.#network;
    // Each fault has its own server, because flap damping would keep a single one out of rotation.
    const createServer = (index: number): SiteServer => new SiteServer(network.host(index), 0);
    const failing = createServer(2);
    const hanging = createServer(3);
    const killed = createServer(4);
    const silent = createServer(5);
    const added = createServer(6);
    const agents = await withCpuLock(() => this.#form([failing, hanging, killed, silent]));

    await withCpuLock(() =>
      this.#measure("Container starts", added, "listed", () => {
        agents.set("web server", this.#discovery.startServer(this.#layout, added));
      }),
    );
    // The other clusters must have started their containers too.
    await withCpuLock(() => Promise.resolve());
    await this.#measure("Application returns 503", failing, "unlisted", () =>
      failing.setFault({ status: 503 }),
    );
    await this.#measure("Application recovers", failing, "listed", () => failing.setFault({}));
    const pid = await hanging.readApplicationPid();
    await this.#measure("Application hangs", hanging, "unlisted", () =>
      process.kill(pid, "SIGSTOP"),
    );
    await this.#measure("Application resumes", hanging, "listed", () =>
      process.kill(pid, "SIGCONT"),
    );
    await this.#measure("Container is killed", killed, "unlisted", () =>
      network.killProcesses(killed.host),
    );
    const detectionTime = await this.#measure("Host goes silent", silent, "unlisted", () =>
      network.setLink(silent.host, false),
    );
    await pause(Math.max(0, outageTime - detectionTime - settleTime));
    await this.#measure("Host returns", silent, "listed", () => network.setLink(silent.host, true));

    for (const [role, agent] of agents) {
      const row = `Memory of the ${role}'s agent, MiB`;
      this.#table.record(row, this.#discovery.title, readMemory(agent.pid).dirty);
    }
  }

  /** Starts the cluster, and returns the agents of the seed and the balancer by role. */
  async #form(servers: readonly SiteServer[]): Promise<Map<string, ManagedProcess>> {
    const seed = await this.#discovery.startSeed(this.#layout);
    const balancer = this.#discovery.startBalancer(this.#layout);
    for (const server of servers) this.#discovery.startServer(this.#layout, server);
    await balancer.waitFor("lists all servers", () => servers.every((it) => this.#isListed(it)));
    return new Map(Object.entries({ seed, balancer }));
  }

  /** Makes a change, and records and returns the time until the script has written it. */
  async #measure(
    change: string,
    server: SiteServer,
    goal: "listed" | "unlisted",
    makeChange: () => unknown,
  ): Promise<Millis> {
    const { title } = this.#discovery;
    const description = `${title}: ${server.name} is ${goal}`;
    const isReached = (): boolean => this.#isListed(server) === (goal === "listed");
    // The random part keeps the change from locking onto the phase of the checks.
    await pause(settleTime + 1_000 * Math.random());
    if (isReached()) throw new Error(`${description} before the change "${change}"`);
    const startedAt = Date.now();
    await makeChange();
    await eventually(description, isReached, { timeout: changeTimeout });
    const elapsed = statSync(this.#listPath).mtimeMs - startedAt;
    this.#table.record(`${change}, s`, title, elapsed / 1_000);
    return elapsed;
  }

  #isListed({ name }: SiteServer): boolean {
    return readFileSync(this.#listPath, "utf8").includes(name);
  }
}
