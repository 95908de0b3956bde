import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { gossipPort } from "../../test/support/harness/agent-process.ts";
import { freshNet } from "../../test/support/harness/loopback.ts";
import { pause, pollUntil } from "../../test/support/harness/waiting.ts";
import type { Host } from "../../test/traffic/support/network.ts";
import { type AgentOptions, BenchAgent } from "./bench-agent.ts";
import { MemberWatcher } from "./member-watcher.ts";

/** Number of agents to start concurrently. More would only compete for CPU. */
const batchSize = 5;

/** Time for an agent's log backlog to arrive after subscribing. */
const backlogMillis = 300;

export interface ClusterOptions {
  /** The host of each agent. The default is a loopback address. */
  readonly hosts?: readonly Host[];
  /** Additional flags for every agent. */
  readonly args?: readonly string[];
  /** See {@link AgentOptions.program}. */
  readonly program?: string | undefined;
}

/** A cluster of agents of one implementation, each on its own address. */
export class BenchCluster {
  readonly kind: AgentKind;
  /** Initial number of agents. */
  readonly size: number;
  readonly watch = new MemberWatcher();
  /** Time at which the first agent was started. */
  readonly startedAt = performance.now();
  /** Every agent that was started, for cleanup. */
  readonly #started: BenchAgent[] = [];
  /** The agents that have not been removed. */
  readonly #agents: BenchAgent[] = [];
  /** The options of the initial agents, by name. */
  readonly #options = new Map<string, AgentOptions>();

  /** Starts `size` agents without joining them. */
  static async start(
    kind: AgentKind,
    size: number,
    { args = [], hosts = [], program }: ClusterOptions = {},
  ): Promise<BenchCluster> {
    const cluster = new BenchCluster(kind, size);
    const ip = freshNet();
    try {
      for (let offset = 0; offset < size; offset += batchSize) {
        const indexes = Array.from(
          { length: Math.min(batchSize, size - offset) },
          (_, index) => offset + index,
        );
        const started = indexes.map((index) => {
          const options = {
            kind,
            name: `n${index + 1}`,
            ip: ip(index + 1),
            args,
            program,
            ...hosts[index],
          };
          cluster.#options.set(options.name, options);
          return BenchAgent.start(options);
        });
        // Record every agent that started before rethrowing a failure, so that all of them are
        // cleaned up.
        const settled = await Promise.allSettled(started);
        for (const result of settled)
          if (result.status === "fulfilled") cluster.#started.push(result.value);
        await Promise.all(started);
      }
      cluster.#agents.push(...cluster.#started);
      await Promise.all(cluster.#agents.map((agent) => cluster.watch.attach(agent)));
      await pause(backlogMillis);
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  private constructor(kind: AgentKind, size: number) {
    this.kind = kind;
    this.size = size;
  }

  get agents(): readonly BenchAgent[] {
    return this.#agents;
  }

  get names(): readonly string[] {
    return this.#agents.map(({ name }) => name);
  }

  /** The agent that the others join through. */
  get seed(): BenchAgent {
    return this.#agents[0] as BenchAgent;
  }

  /** Joins all agents to the seed concurrently and resolves when every join has returned. */
  async joinAll(): Promise<void> {
    const target = `${this.seed.ip}:${gossipPort}`;
    await Promise.all(this.#agents.slice(1).map(({ client }) => client.join([target], false)));
  }

  /**
   * Waits until every agent sees every other as alive. If that takes longer than `gracePeriod` ms,
   * repeats the joins and waits up to `limit` ms more.
   */
  async waitForConvergence(gracePeriod: number, limit: number): Promise<void> {
    if (await pollUntil(() => this.#isConverged(), gracePeriod, 250)) return;
    await this.joinAll();
    if (await pollUntil(() => this.#isConverged(), limit, 500)) return;
    throw new Error(`${this.#agents.length} ${this.kind} agents did not converge`);
  }

  /** Removes the last agent from the list and returns it, still running. */
  removeLast(): BenchAgent {
    const agent = this.#agents.pop();
    if (agent === undefined || this.#agents.length === 0)
      throw new Error("the cluster has no agents left");
    return agent;
  }

  /** Restarts the removed agents, which must have exited, and puts them first in the list. */
  async restartRemoved(): Promise<void> {
    for (const [name, options] of this.#options) {
      if (this.names.includes(name)) continue;
      const agent = await BenchAgent.start(options);
      this.#started.push(agent);
      await this.watch.attach(agent);
      await agent.client.join([this.seed.gossip], false);
      this.#agents.unshift(agent);
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.#started.map((agent) => agent.end()));
  }

  async #isConverged(): Promise<boolean> {
    const exited = this.#agents.find((agent) => !agent.isRunning);
    if (exited !== undefined)
      throw new Error(`${this.kind} ${exited.name} exited: ${exited.stderr}`);
    const expected = new Set(this.names);
    for (const { client } of this.#agents) {
      const members = await client.members();
      const alive = members.filter(({ name, status }) => status === "alive" && expected.has(name));
      if (alive.length < expected.size) return false;
    }
    return true;
  }
}
