import { isIPv6 } from "node:net";
import type { Agent, Member } from "gossipd";
import type { ApiSource } from "./api.ts";
import type { Config } from "./config.ts";
import type { ComposeContext, DockerClient } from "./docker.ts";
import type { EventLog } from "./event-log.ts";
import { Pool, type PoolReport } from "./pool.ts";

/** HTTP port of the agents in this stack. */
export const agentPort = 7380;

export interface ControllerOptions {
  readonly config: Config;
  readonly docker: DockerClient;
  readonly composeContext: ComposeContext;
  readonly agent: Agent;
  readonly events: EventLog;
}

/** Reconciles all pools periodically, and immediately after a membership change. */
export class Controller implements ApiSource {
  readonly events: EventLog;
  readonly checkInterval: number;
  readonly #options: ControllerOptions;
  readonly #pools: readonly Pool[];
  readonly #startedAt = performance.now();
  #checkedAt: number | undefined;
  #isStopped = false;
  #isCheckRequested = false;
  /** Interrupts the wait before the next check. */
  #wake = (): void => {};
  #loop: Promise<void> = Promise.resolve();

  constructor(options: ControllerOptions) {
    const { config, docker, composeContext, agent, events } = options;
    this.#options = options;
    this.events = events;
    this.checkInterval = config.checkInterval;
    this.#pools = config.services.map(
      (service) =>
        new Pool({
          service,
          docker,
          composeContext,
          events,
          members: () => agent.members(),
          window: config.loadWindow,
        }),
    );
  }

  /** Runs until {@link stop} is called. */
  async run(): Promise<void> {
    const { agent, config } = this.#options;
    this.events.add("started", undefined, `checking pools every ${config.checkInterval / 1_000} s`);
    const requestCheck = (): void => {
      this.#isCheckRequested = true;
      this.#wake();
    };
    // React to membership changes without waiting for the next interval.
    for (const name of ["member-join", "member-update", "member-failed", "member-leave"] as const) {
      agent.on(name, requestCheck);
    }
    const sampler = setInterval(() => {
      for (const pool of this.#pools) void pool.sample();
    }, config.sampleInterval);
    this.#loop = this.#runLoop();
    await this.#loop.finally(() => clearInterval(sampler));
  }

  /** Stops the loop and resolves when the check in progress has finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#wake();
    await this.#loop;
  }

  readonly pools = (): (PoolReport | undefined)[] => this.#pools.map(({ report }) => report);

  readonly sinceCheck = (): number | undefined =>
    this.#checkedAt === undefined ? undefined : performance.now() - this.#checkedAt;

  readonly targets = (): string[] =>
    this.#aliveMembers().map(
      ({ address }) => `${isIPv6(address) ? `[${address}]` : address}:${agentPort}`,
    );

  readonly self = (): Record<string, unknown> => ({
    uptimeSeconds: Math.round((performance.now() - this.#startedAt) / 1_000),
    checkIntervalSeconds: this.checkInterval / 1_000,
    memoryMegabytes: Math.round(process.memoryUsage.rss() / 1e6),
    members: this.#aliveMembers().length,
  });

  #aliveMembers(): Member[] {
    return this.#options.agent.members().filter(({ status }) => status === "alive");
  }

  async #runLoop(): Promise<void> {
    while (!this.#isStopped) {
      this.#isCheckRequested = false;
      const results = await Promise.all(this.#pools.map((pool) => this.#check(pool)));
      if (results.every((isOk) => isOk)) this.#checkedAt = performance.now();
      await this.#waitForNextCheck();
    }
  }

  async #check(pool: Pool): Promise<boolean> {
    try {
      await pool.check();
      return true;
    } catch (error) {
      this.events.add("error", pool.name, (error as Error).message);
      return false;
    }
  }

  async #waitForNextCheck(): Promise<void> {
    if (this.#isCheckRequested || this.#isStopped) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, this.checkInterval);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}
