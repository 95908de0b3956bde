import { execFileSync } from "node:child_process";
import { parseArgs } from "node:util";
import { type AgentKind, rpcPort } from "../../test/support/harness/agent-process.ts";
import { freshNet } from "../../test/support/harness/loopback.ts";
import { exitOnSignals, ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { BenchCluster } from "../peers/bench-cluster.ts";
import { FakeMembers } from "../peers/fake-members.ts";
import { type Candidate, kinds, resolveCommand } from "../peers/kinds.ts";
import { readCpuMillis, readMemory } from "../peers/proc.ts";
import { measureConvergence } from "../peers/scenarios/converge.ts";
import { formatNumber } from "../peers/tables.ts";
import { median } from "../statistics.ts";
import { bareClient, bareNode } from "./bare-node.ts";
import { type Installation, install } from "./installation.ts";

export const costUsage = `  cost [--install image|npm] [--node 26] [--rounds 5] [--minutes 1,5,20]
       [--members 1000,10000] [--agents 30]
      Measure an agent's start-up time, memory and CPU usage against Serf and bare Node.js.
`;

/** Commands are too short to time individually, so each is repeated this many times. */
const repeats = 10;

const clusterSize = 10;

/** Time after a mass join by which temporary allocations have been released. */
const settleMillis = 15_000;

interface Options {
  readonly rounds: number;
  readonly minutes: readonly number[];
  readonly members: readonly number[];
  /** Number of agents that are started concurrently. */
  readonly agents: number;
}

/**
 * Measures an agent's resource usage against Serf and bare Node.js. Candidates run interleaved or
 * concurrently.
 */
export async function benchCost(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      install: { type: "string", default: "image" },
      node: { type: "string", default: "26" },
      rounds: { type: "string", default: "5" },
      minutes: { type: "string", default: "1,5,20" },
      members: { type: "string", default: "1000,10000" },
      agents: { type: "string", default: "30" },
    },
  });
  const numbers = (text: string): number[] => text.split(",").map(Number);
  if (values.install !== "image" && values.install !== "npm") {
    throw new Error(`--install: expected "image" or "npm", got "${values.install}"`);
  }
  exitOnSignals();
  const installation = await install(values.node, values.install);
  process.once("exit", () => installation.remove());
  process.env.GOSSIPD = installation.gossipd;
  const run = new CostRun(installation, {
    rounds: Number(values.rounds),
    minutes: numbers(values.minutes),
    members: numbers(values.members),
    agents: Number(values.agents),
  });
  await run.measureAll();
  process.stdout.write(`\n${run.formatTable()}\n`);
  process.exit(0);
}

class CostRun {
  readonly #installation: Installation;
  readonly #options: Options;
  readonly #rows = new Map<string, Record<Candidate, number[]>>();

  constructor(installation: Installation, options: Options) {
    this.#installation = installation;
    this.#options = options;
  }

  async measureAll(): Promise<void> {
    const { members, rounds } = this.#options;
    for (let round = 0; round < rounds; round += 1) {
      logProgress(`start-up and commands, round ${round + 1} of ${rounds}`);
      await this.#measureStartup();
      await this.#measureCommands();
      await this.#measureBareMassStart();
      for (const kind of kinds) await this.#measureMassStart(kind);
      for (const kind of kinds) await this.#measureJoin(kind);
    }
    logProgress("memory per member");
    const all = Array.from({ length: rounds }, () => kinds).flat();
    for (const size of members)
      await Promise.all(all.map((kind) => this.#measureMemberMemory(kind, size)));
    await this.#measureIdle();
  }

  formatTable(): string {
    const { megabytes, node } = this.#installation;
    const version = execFileSync(node, ["--version"], { encoding: "utf8" }).trim().slice(1);
    const lines = [...this.#rows].map(([title, { serf, gossipd, floor }]) =>
      [title, ...[serf, floor, gossipd].map(formatCell)].join(" | "),
    );
    return [
      `| Median of ${this.#options.rounds} | Serf | Bare Node.js ${version} | gossipd |`,
      "| --- | ---: | ---: | ---: |",
      ...lines.map((line) => `| ${line} |`),
      `| Size on disk including Node.js, MB | – | – | ${megabytes.toFixed(0)} |`,
    ].join("\n");
  }

  #record(title: string, candidate: Candidate, value: number): void {
    const row = this.#rows.get(title) ?? { serf: [], gossipd: [], floor: [] };
    row[candidate].push(value);
    this.#rows.set(title, row);
  }

  /** Measures the time until the RPC port accepts connections. */
  async #measureStartup(): Promise<void> {
    const { node } = this.#installation;
    this.#record("`node -e 0`, CPU ms", "floor", commandMillis(node, "-e", "0"));
    for (const kind of ["floor", ...kinds] as const) {
      const ip = freshNet()(1);
      const startedAt = performance.now();
      const child =
        kind === "floor" ? this.#startBare(ip) : new BenchAgent({ kind, name: "n1", ip });
      await eventually(`${kind} listens`, () => isListening(ip), { timeout: 20_000, interval: 1 });
      this.#record("Start-up until RPC is ready, ms", kind, performance.now() - startedAt);
      this.#record("Start-up, CPU ms", kind, readCpuMillis(child.pid));
      await child.kill();
    }
  }

  async #measureCommands(): Promise<void> {
    const { gossipd, node } = this.#installation;
    const address = "127.0.0.1";
    const agent = await BenchAgent.start({ kind: "gossipd", name: "n1", ip: address });
    try {
      this.#record("`health`, CPU ms", "gossipd", commandMillis(gossipd, "health"));
      this.#record("`members`, CPU ms", "floor", commandMillis(node, "-e", bareClient));
      for (const kind of kinds) {
        const value = commandMillis(...resolveCommand(kind), "members");
        this.#record("`members`, CPU ms", kind, value);
      }
    } finally {
      await agent.end();
    }
  }

  /** Measures how much memory `size` members add to an agent. */
  async #measureMemberMemory(kind: AgentKind, size: number): Promise<void> {
    const ip = freshNet();
    const fakeMembers = new FakeMembers([ip(2)], size);
    const agent = await BenchAgent.start({ kind, name: "n1", ip: ip(1) });
    try {
      await fakeMembers.open();
      await pause(settleMillis);
      const before = readMemory(agent.pid).dirty;
      await fakeMembers.pushTo(agent.ip);
      await this.#waitForMemberCount(agent, size + 1);
      await pause(settleMillis);
      const title = `Extra memory for ${size.toLocaleString("en")} members, MiB`;
      this.#record(title, kind, readMemory(agent.pid).dirty - before);
    } finally {
      fakeMembers.close();
      await agent.end();
    }
  }

  /**
   * Baseline for {@link #measureMassStart}: starts as many bare Node.js processes and waits until
   * they listen.
   */
  async #measureBareMassStart(): Promise<void> {
    const { agents } = this.#options;
    const net = freshNet();
    const ips = Array.from({ length: agents }, (_, index) => net(index + 1));
    const startedAt = performance.now();
    const children = ips.map((ip) => this.#startBare(ip));
    for (const ip of ips)
      await eventually(`${ip} listens`, () => isListening(ip), { timeout: 60_000, interval: 5 });
    this.#record(`${agents} agents start and converge, ms`, "floor", performance.now() - startedAt);
    await Promise.all(children.map((child) => child.kill()));
  }

  #startBare(ip: string): ManagedProcess {
    return new ManagedProcess("Node.js", [this.#installation.node, "-e", bareNode, ip]);
  }

  /** Measures convergence when agents that are already running join at once. */
  async #measureJoin(kind: AgentKind): Promise<void> {
    const cluster = await BenchCluster.start(kind, this.#options.agents);
    try {
      for (const { value } of await measureConvergence(cluster)) {
        this.#record(`${cluster.size} running agents join and converge, ms`, kind, value);
      }
    } finally {
      await cluster.stop();
    }
  }

  /**
   * Starts agents concurrently, as `docker compose up` does, and measures the time to convergence.
   */
  async #measureMassStart(kind: AgentKind): Promise<void> {
    const { agents } = this.#options;
    const ip = freshNet();
    const seed = `-retry-join=${ip(1)}`;
    const startedAt = performance.now();
    const started = await Promise.allSettled(
      Array.from({ length: agents }, async (_, index) => {
        const host = index + 1;
        const args = index === 0 ? [] : [seed, "-retry-interval=1s"];
        const agent = await BenchAgent.start({ kind, name: `n${host}`, ip: ip(host), args });
        await this.#waitForMemberCount(agent, agents);
        return agent;
      }),
    );
    this.#record(`${agents} agents start and converge, ms`, kind, performance.now() - startedAt);
    for (const result of started) {
      if (result.status === "rejected") throw result.reason;
      await result.value.end();
    }
  }

  async #waitForMemberCount(agent: BenchAgent, count: number): Promise<void> {
    const hasAllMembers = async (): Promise<boolean> =>
      (await agent.client.stats()).get("serf")?.get("members") === String(count);
    await eventually(`${agent.kind} ${agent.name} sees ${count}`, hasAllMembers, {
      timeout: 120_000,
      interval: 50,
    });
  }

  /** Measures idle memory and CPU usage of single agents and clusters, all running concurrently. */
  async #measureIdle(): Promise<void> {
    const { minutes, rounds } = this.#options;
    logProgress(`idle, ${minutes.at(-1)} min`);
    const watched: { kind: Candidate; setting: string; pid: number }[] = [];
    for (let round = 0; round < rounds; round += 1) {
      const ip = freshNet();
      const bare = this.#startBare(ip(1));
      watched.push({ kind: "floor", setting: "single agent", pid: bare.pid });
      for (const kind of kinds) {
        const single = await BenchAgent.start({ kind, name: "n1", ip: freshNet()(1) });
        watched.push({ kind, setting: "single agent", pid: single.pid });
        const clusterNet = freshNet();
        for (let host = 1; host <= clusterSize; host += 1) {
          const args = host === 1 ? [] : [`-retry-join=${clusterNet(1)}`];
          const agent = await BenchAgent.start({
            kind,
            name: `n${host}`,
            ip: clusterNet(host),
            args,
          });
          const setting = `cluster of ${clusterSize}`;
          watched.push({ kind, setting, pid: agent.pid });
        }
      }
    }
    const startedAt = performance.now();
    let before = new Map<number, number>();
    let last = 0;
    for (const minute of minutes) {
      await pause(startedAt + minute * 60_000 - performance.now());
      const elapsed = minute - last;
      for (const { kind, pid, setting } of watched) {
        this.#record(`Memory after ${minute} min, ${setting}, MiB`, kind, readMemory(pid).dirty);
        const used = (readCpuMillis(pid) - (before.get(pid) ?? 0)) / (elapsed * 60);
        if (minute === minutes.at(-1)) this.#record(`Idle CPU, ${setting}, ms/s`, kind, used);
      }
      before = new Map(watched.map(({ pid }) => [pid, readCpuMillis(pid)]));
      last = minute;
    }
  }
}

function formatCell(values: readonly number[]): string {
  return values.length === 0 ? "–" : formatNumber(median(values));
}

async function isListening(ip: string): Promise<boolean> {
  const { connect } = await import("node:net");
  return await new Promise((resolve) => {
    const socket = connect(rpcPort, ip, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on("error", () => resolve(false));
  });
}

/** Returns the mean CPU time of a command, including its child processes. */
function commandMillis(...command: readonly string[]): number {
  const script = `TIMEFORMAT='%U %S'; time for _ in {1..${repeats}}; do "$@" >&3 2>&3 || exit 1; done 3>/dev/null`;
  const output = execFileSync("bash", ["-c", `{ ${script}; } 2>&1`, "bash", ...command], {
    encoding: "utf8",
    env: { ...process.env, LC_ALL: "C", GOSSIPD_RPC_ADDR: `127.0.0.1:${rpcPort}` },
  });
  const [user = Number.NaN, system = Number.NaN] = output.trim().split(" ").map(Number);
  return ((user + system) * 1_000) / repeats;
}

function logProgress(text: string): void {
  process.stderr.write(`${new Date().toTimeString().slice(0, 8)}  ${text}\n`);
}
