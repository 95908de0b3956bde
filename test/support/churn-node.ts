import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AgentKind } from "../../src/kit/agent-program.js";
import { RpcClient } from "../../src/rpc/client.js";
import { Agent, type CliResult } from "./agents.js";
import type { EventLedger, Life } from "./churn-ledger.js";

export interface ChurnNodeOptions {
  readonly name: string;
  readonly kind: AgentKind;
  /** Loopback addresses that the node cycles through across restarts, starting with the first. */
  readonly addresses: readonly string[];
  /** Directory in which the keyring, tags and snapshot persist across restarts. */
  readonly folder: string;
  readonly key: string;
  readonly ledger: EventLedger;
}

/**
 * A member that is restarted repeatedly. Its files persist, while its process and address may
 * change.
 */
export class ChurnNode {
  readonly name: string;
  readonly kind: AgentKind;
  /** The tags that the cluster is expected to report for this member. */
  readonly tags: Record<string, string> = {};
  /** Every process started for this member, kept for checks and cleanup at the end of the test. */
  readonly processes: Agent[] = [];
  readonly #options: ChurnNodeOptions;
  readonly #folder: string;
  #place = 0;
  #agent: Agent | undefined;
  #events: RpcClient | undefined;
  #life: Life | undefined;
  /** The node must not be stopped before this time, so that its last broadcast can propagate. */
  busyUntil = 0;

  constructor(options: ChurnNodeOptions) {
    this.#options = options;
    this.name = options.name;
    this.kind = options.kind;
    this.#folder = join(options.folder, options.name);
    mkdirSync(this.#folder);
    writeFileSync(this.#file("keyring"), JSON.stringify([options.key]), { mode: 0o600 });
  }

  get up(): boolean {
    return this.#agent !== undefined;
  }

  get agent(): Agent {
    if (this.#agent === undefined) throw new Error(`${this.name} is not running`);
    return this.#agent;
  }

  get ip(): string {
    return this.#options.addresses[this.#place] as string;
  }

  /** The member list entry that every agent should report for this node. */
  get shown(): string {
    return JSON.stringify([
      this.name,
      "alive",
      `${this.ip}:7946`,
      Object.entries(this.tags).sort(),
    ]);
  }

  /** Switches to the next address for the next start. */
  move(): void {
    this.#place = (this.#place + 1) % this.#options.addresses.length;
  }

  async start(join: ChurnNode | undefined): Promise<void> {
    const args = [
      `-keyring-file=${this.#file("keyring")}`,
      `-tags-file=${this.#file("tags")}`,
      `-snapshot=${this.#file("snapshot")}`,
      "-event-handler=query:who=echo $SERF_SELF_NAME",
    ];
    if (join !== undefined) args.push(`-join=${join.agent.gossip}`);
    const { kind, name, ip } = this;
    const agent = await Agent.start({ kind, name, ip, args });
    this.processes.push(agent);
    this.#agent = agent;
    const life = this.#options.ledger.begin(name);
    this.#life = life;
    this.#events = await RpcClient.connect({ host: ip, port: 7373, authKey: "" });
    await this.#events.stream("user", (event) => {
      if (event.kind === "user") life.take(event.name);
    });
  }

  async cli(...args: string[]): Promise<CliResult> {
    return await this.agent.cli(args);
  }

  async kill(): Promise<void> {
    await this.#end("SIGKILL");
  }

  /** Leaves gracefully by sending SIGINT. */
  async leave(): Promise<void> {
    await this.#end("SIGINT");
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const { agent } = this;
    this.#events?.close();
    if (this.#life !== undefined) this.#life.to = performance.now();
    this.#agent = undefined;
    agent.signal(signal);
    await agent.exited;
  }

  #file(name: string): string {
    return join(this.#folder, `${name}.json`);
  }
}
