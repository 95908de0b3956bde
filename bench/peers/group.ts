import type { AgentKind } from "#kit/agent-program.js";
import { gossipPort } from "#kit/agent-program.js";
import { freshNet } from "#kit/loopback.js";
import { pause, pollUntil } from "#kit/waiting.js";
import { BenchAgent } from "./bench-agent.js";
import { MemberWatch } from "./member-watch.js";

/** Number of agents to start concurrently. More would only compete for CPU. */
const batch = 5;

/** Time for an agent's log backlog to arrive after subscribing. */
const backlogMillis = 300;

/** A cluster of agents of one implementation, each on its own address. */
export class Group {
  readonly kind: AgentKind;
  /** Initial number of agents. */
  readonly size: number;
  readonly watch = new MemberWatch();
  /** Time at which the first agent was started. */
  readonly startedAt = performance.now();
  /** Every agent that was started, for cleanup. */
  readonly #started: BenchAgent[] = [];
  /** The agents that have not been removed. */
  readonly #agents: BenchAgent[] = [];

  /** Starts `size` agents without joining them. */
  static async start(kind: AgentKind, size: number): Promise<Group> {
    const group = new Group(kind, size);
    const ip = freshNet();
    try {
      for (let begin = 0; begin < size; begin += batch) {
        const hosts = Array.from({ length: Math.min(batch, size - begin) }, (_, at) => begin + at);
        const started = hosts.map((host) =>
          BenchAgent.start({ kind, name: `n${host + 1}`, ip: ip(host + 1) }),
        );
        // Record every agent that started before rethrowing a failure, so that all of them are
        // cleaned up.
        const settled = await Promise.allSettled(started);
        for (const one of settled) if (one.status === "fulfilled") group.#started.push(one.value);
        await Promise.all(started);
      }
      group.#agents.push(...group.#started);
      await Promise.all(group.#agents.map((agent) => group.watch.follow(agent)));
      await pause(backlogMillis);
      return group;
    } catch (thrown) {
      await group.end();
      throw thrown;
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
  async agree(patience: number, limit: number): Promise<void> {
    if (await pollUntil(() => this.#agrees(), patience, 250)) return;
    await this.joinAll();
    if (await pollUntil(() => this.#agrees(), limit, 500)) return;
    throw new Error(`the ${this.#agents.length} agents of ${this.kind} do not find together`);
  }

  /** Removes the last agent from the list and returns it, still running. */
  takeOne(): BenchAgent {
    const agent = this.#agents.pop();
    if (agent === undefined || this.#agents.length === 0) throw new Error("nobody is left");
    return agent;
  }

  async end(): Promise<void> {
    await Promise.all(this.#started.map((agent) => agent.end()));
  }

  async #agrees(): Promise<boolean> {
    const lost = this.#agents.find((agent) => !agent.isRunning);
    if (lost !== undefined) throw new Error(`${this.kind} ${lost.name} has ended: ${lost.stderr}`);
    const wanted = new Set(this.names);
    for (const { client } of this.#agents) {
      const members = await client.members();
      const alive = members.filter(({ name, status }) => status === "alive" && wanted.has(name));
      if (alive.length < wanted.size) return false;
    }
    return true;
  }
}
