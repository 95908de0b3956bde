import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { MemberEventKind } from "../../src/base/cluster/member.ts";
import type { Millis } from "../../src/base/units.ts";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import type { Host, Network } from "../../test/traffic/support/network.ts";
import { BenchAgent } from "../peers/bench-agent.ts";

/** Minimum time between two changes, so that each one happens in a quiet cluster. */
const settleTime: Millis = 1_500;

/**
 * A cluster with one agent per host, whose first member runs a shell handler. Its methods change
 * the membership and return the time until that handler started.
 */
export class HandlerCluster {
  /** Every agent that was started, in order. */
  readonly agents: BenchAgent[] = [];
  readonly #network: Network;
  readonly #freeHosts: Host[];
  readonly #directory = mkdtempSync(join(tmpdir(), "gossipd-bench-"));
  readonly #logPath = join(this.#directory, "runs");

  /** Each agent takes a host from `freeHosts`, because a new container has a new address. */
  constructor(network: Network, freeHosts: Host[]) {
    this.#network = network;
    this.#freeHosts = freeHosts;
    writeFileSync(this.#logPath, "");
  }

  /** Starts `size` members, and waits until the handler has seen all of them. */
  async form(kind: AgentKind, size: number): Promise<void> {
    const handler = `echo $(date +%s%3N) $SERF_EVENT $(cut -f 1) >>'${this.#logPath}'`;
    const seed = await this.#start(kind, [
      `-event-handler=member-join,member-leave,member-failed=${handler}`,
    ]);
    while (this.agents.length < size) {
      await (await this.#start(kind)).client.join([seed.gossip], false);
    }
    await this.#waitForHandler("member-join", this.agents, 0);
  }

  /** Starts an agent and joins it through the second member, so that gossip carries the news. */
  async join(
    kind: AgentKind,
    args: readonly string[] = [],
  ): Promise<{ agent: BenchAgent; millis: Millis }> {
    const agent = await this.#start(kind, args);
    const seeds = this.agents.slice(1, 2).map(({ gossip }) => gossip);
    await settle();
    const startedAt = Date.now();
    await agent.client.join(seeds, false);
    return { agent, millis: await this.#waitForHandler("member-join", [agent], startedAt) };
  }

  /** Sends SIGINT, on which both implementations leave. */
  async leave(agent: BenchAgent): Promise<Millis> {
    await settle();
    const startedAt = Date.now();
    agent.signal("SIGINT");
    const millis = await this.#waitForHandler("member-leave", [agent], startedAt);
    await agent.ended;
    return millis;
  }

  /** Kills the agents like a container runtime: each host goes off the network once its process has exited. */
  async kill(agents: readonly BenchAgent[]): Promise<Millis> {
    await settle();
    const startedAt = Date.now();
    await Promise.all(agents.map((agent) => agent.end()));
    for (const host of this.#network.hosts) {
      if (agents.some(({ ip }) => ip === host.ip)) this.#network.setLink(host, false);
    }
    return await this.#waitForHandler("member-failed", agents, startedAt);
  }

  async stop(): Promise<void> {
    await Promise.all(this.agents.map((agent) => agent.end()));
    rmSync(this.#directory, { recursive: true });
  }

  async #start(kind: AgentKind, args: readonly string[] = []): Promise<BenchAgent> {
    const host = this.#freeHosts.shift();
    if (host === undefined) throw new Error("the network has no free host");
    const agent = await BenchAgent.start({ kind, name: `n${host.ip}`, args, ...host });
    this.agents.push(agent);
    return agent;
  }

  /** Returns the time from `since` until the handler had started for every one of `agents`. */
  async #waitForHandler(
    event: MemberEventKind,
    agents: readonly BenchAgent[],
    since: number,
  ): Promise<Millis> {
    const findLastStart = (): number | undefined => {
      const runs = readFileSync(this.#logPath, "utf8")
        .split("\n")
        .map((line) => line.split(" "));
      const starts = agents.map(({ name }) =>
        Number(runs.find(([, kind, ...names]) => kind === event && names.includes(name))?.[0]),
      );
      return starts.some(Number.isNaN) ? undefined : Math.max(...starts);
    };
    const names = agents.map(({ name }) => name).join(", ");
    return (await eventually(`the handler runs for ${event} of ${names}`, findLastStart)) - since;
  }
}

/** Waits for a random time, so that changes do not coincide with the probe interval. */
function settle(): Promise<void> {
  return pause(settleTime + 1_000 * Math.random());
}
