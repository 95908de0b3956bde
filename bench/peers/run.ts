import { writeFileSync } from "node:fs";
import { cpus } from "node:os";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { withDeadline } from "../../test/support/harness/waiting.ts";
import { BenchCluster } from "./bench-cluster.ts";
import { kinds, readVersion } from "./kinds.ts";
import type { Sample } from "./metrics.ts";
import { type PeersOptions, parsePeersOptions, peersUsage } from "./options.ts";
import { BenchResults } from "./results.ts";
import type { ClusterScenario, SingleAgentScenario } from "./scenario.ts";
import { aloneScenario } from "./scenarios/alone.ts";
import { burstScenario } from "./scenarios/burst.ts";
import { convergenceTimeout, measureConvergence } from "./scenarios/converge.ts";
import { eventScenario } from "./scenarios/event.ts";
import { handlerScenario } from "./scenarios/handler.ts";
import { idleScenario } from "./scenarios/idle.ts";
import { killScenario } from "./scenarios/kill.ts";
import { leaveScenario } from "./scenarios/leave.ts";
import { membersScenario } from "./scenarios/members.ts";
import { newcomerScenario } from "./scenarios/newcomer.ts";
import { queryScenario } from "./scenarios/query.ts";
import { stallScenario } from "./scenarios/stall.ts";
import { cliScenario, startScenario } from "./scenarios/start.ts";
import { formatFailures, markdownTable, textTable } from "./tables.ts";

const singleAgentScenarios: readonly SingleAgentScenario[] = [
  startScenario,
  cliScenario,
  aloneScenario,
  handlerScenario,
  membersScenario,
  newcomerScenario,
];

/**
 * These run in order on one cluster. `idle` needs a warmed-up cluster, and the last two remove
 * members.
 */
const sharedClusterScenarios: readonly ClusterScenario[] = [
  eventScenario,
  queryScenario,
  stallScenario,
  idleScenario,
  leaveScenario,
  killScenario,
];

/**
 * These need their own cluster, because Serf takes a minute to drain the broadcasts that they
 * queue.
 */
const dedicatedClusterScenarios: readonly ClusterScenario[] = [burstScenario];

/**
 * Number of fresh clusters to converge per round. The last one is reused for the other scenarios.
 */
const joinsPerRound = 3;

const startLimit = 120_000;

/** Time to wait for convergence before and after repeating the joins. */
const convergenceTimeouts = [5_000, 60_000] as const;

/**
 * Runs the same scenarios against Serf and gossipd, alternating between them. Resolves with the
 * exit code.
 */
export async function benchPeers(args: readonly string[]): Promise<number> {
  const scenarios = [
    ...singleAgentScenarios,
    ...sharedClusterScenarios,
    ...dedicatedClusterScenarios,
  ];
  const names = ["converge", ...scenarios.map(({ name }) => name)];
  let options: PeersOptions;
  try {
    options = parsePeersOptions(args, names);
  } catch (error) {
    process.stderr.write(`bench: ${error instanceof Error ? error.message : error}\n`);
    process.stderr.write(`Usage:\n${peersUsage}Scenarios: ${names.join(", ")}\n`);
    return 1;
  }
  exitOnSignals();
  const run = new PeersBenchmark(options);
  await run.runAll();
  return run.printReport();
}

class PeersBenchmark {
  readonly #options: PeersOptions;
  readonly #results = new BenchResults();
  readonly #startedAt = performance.now();

  constructor(options: PeersOptions) {
    this.#options = options;
  }

  async runAll(): Promise<void> {
    const { agents, rounds } = this.#options;
    for (const scenario of this.#selected(singleAgentScenarios))
      await this.#runSingleAgent(scenario);
    for (const size of agents) {
      for (let round = 0; round < rounds; round += 1) {
        for (const kind of kinds) await this.#runRound(kind, size, round);
      }
    }
  }

  /** Prints the results. Returns 1 if any measurement failed, otherwise 0. */
  printReport(): number {
    const { json, markdown } = this.#options;
    const { failures } = this.#results;
    const rows = this.#results.rows();
    const minutes = ((performance.now() - this.#startedAt) / 60_000).toFixed(1);
    const [processor] = cpus();
    process.stdout.write(
      `\nNode.js ${process.version}, ${readVersion("gossipd")}, Serf ${readVersion("serf")}, ` +
        `${cpus().length} x ${processor?.model ?? "?"}, ${minutes} min; median (min-max)\n\n`,
    );
    process.stdout.write(markdown ? markdownTable(rows) : textTable(rows));
    process.stdout.write(formatFailures(failures));
    if (json !== undefined) writeFileSync(json, `${JSON.stringify({ rows, failures }, null, 1)}\n`);
    return failures.length === 0 ? 0 : 1;
  }

  #selected<S extends { readonly name: string }>(scenarios: readonly S[]): S[] {
    const { only } = this.#options;
    return scenarios.filter(({ name }) => only?.includes(name) ?? true);
  }

  async #runSingleAgent(scenario: SingleAgentScenario): Promise<void> {
    const { name, timeout } = scenario;
    this.#logProgress(name);
    await this.#attempt(name, async () => {
      const work = scenario.run(this.#options.rounds, (candidate, samples) =>
        this.#results.add(candidate, singleAgentSetting, samples),
      );
      await withDeadline(name, timeout, work);
    });
  }

  /** Runs all cluster scenarios for one implementation and cluster size. */
  async #runRound(kind: AgentKind, size: number, round: number): Promise<void> {
    const setting = `${size} agents`;
    const isLargest = size === this.#options.agents.at(-1);
    const fits = ({ minAgents = 0, onlyIn }: ClusterScenario): boolean =>
      size >= minAgents &&
      (onlyIn === undefined || round === 0) &&
      (onlyIn !== "largest cluster" || isLargest);
    const shared = this.#selected(sharedClusterScenarios).filter(fits);
    const dedicated = this.#selected(dedicatedClusterScenarios).filter(fits);
    let cluster: BenchCluster | undefined;
    if (this.#selected([{ name: "converge" }]).length > 0) {
      for (let join = 0; join < joinsPerRound; join += 1) {
        await cluster?.stop();
        cluster = await this.#measureJoin(kind, size, setting);
      }
    }
    for (const scenario of shared) {
      cluster = await this.#runInCluster(kind, size, cluster, scenario, setting);
    }
    await cluster?.stop();
    for (const scenario of dedicated) {
      await (await this.#runInCluster(kind, size, undefined, scenario, setting))?.stop();
    }
  }

  async #measureJoin(
    kind: AgentKind,
    size: number,
    setting: string,
  ): Promise<BenchCluster | undefined> {
    const label = `converge, ${size} ${kind}`;
    this.#logProgress(label);
    let cluster: BenchCluster | undefined;
    const ok = await this.#attempt(label, async () => {
      cluster = await BenchCluster.start(kind, size);
      this.#record(
        kind,
        setting,
        await withDeadline(label, 2 * convergenceTimeout, measureConvergence(cluster)),
      );
      await cluster.waitForConvergence(...convergenceTimeouts);
    });
    if (ok) return cluster;
    await cluster?.stop();
    return undefined;
  }

  /**
   * Runs `scenario` on `existing`, or on a new cluster. Returns the cluster, or undefined if the
   * scenario failed and the cluster was stopped.
   */
  async #runInCluster(
    kind: AgentKind,
    size: number,
    existing: BenchCluster | undefined,
    scenario: ClusterScenario,
    setting: string,
  ): Promise<BenchCluster | undefined> {
    const { timeout, name } = scenario;
    const label = `${name}, ${size} ${kind}`;
    this.#logProgress(label);
    let cluster = existing;
    const ok = await this.#attempt(label, async () => {
      cluster ??= await startJoinedCluster(kind, size);
      const record = (samples: readonly Sample[]): void => this.#record(kind, setting, samples);
      await withDeadline(label, timeout, scenario.run(cluster, record));
    });
    if (ok) return cluster;
    await cluster?.stop();
    return undefined;
  }

  #record(kind: AgentKind, setting: string, samples: readonly Sample[]): void {
    this.#results.add(kind, setting, samples);
  }

  async #attempt(label: string, work: () => Promise<void>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      process.stderr.write(formatFailures([this.#results.fail(label, error)]));
      return false;
    }
  }

  #logProgress(label: string): void {
    const seconds = ((performance.now() - this.#startedAt) / 1_000).toFixed(0).padStart(4);
    process.stderr.write(`${seconds} s  ${label}\n`);
  }
}

const singleAgentSetting = "1 agent";

/** Starts a cluster and waits until it has converged. */
async function startJoinedCluster(kind: AgentKind, size: number): Promise<BenchCluster> {
  const cluster = await BenchCluster.start(kind, size);
  try {
    await withDeadline("the join", startLimit, cluster.joinAll());
    await cluster.waitForConvergence(...convergenceTimeouts);
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}
