import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RpcClient } from "../../../src/rpc/client.ts";
import type { AgentKind } from "../harness/agent-process.ts";
import { Agent, type CliResult } from "./agents.ts";
import type { AgentSession, EventLedger } from "./churn-ledger.ts";

export interface ChurnNodeOptions {
  readonly name: string;
  readonly kind: AgentKind;
  /** Loopback addresses that the node cycles through across restarts, starting with the first. */
  readonly addresses: readonly string[];
  /** Directory in which the keyring, tags and snapshot persist across restarts. */
  readonly directory: string;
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
  readonly #directory: string;
  #addressIndex = 0;
  #agent: Agent | undefined;
  #events: RpcClient | undefined;
  #session: AgentSession | undefined;
  /** The node must not be stopped before this time, so that its last broadcast can propagate. */
  busyUntil = 0;

  constructor(options: ChurnNodeOptions) {
    this.#options = options;
    this.name = options.name;
    this.kind = options.kind;
    this.#directory = join(options.directory, options.name);
    mkdirSync(this.#directory);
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
    return this.#options.addresses[this.#addressIndex] as string;
  }

  /** The member list entry that every agent should report for this node. */
  get expectedEntry(): string {
    return JSON.stringify([
      this.name,
      "alive",
      `${this.ip}:7946`,
      Object.entries(this.tags).sort(),
    ]);
  }

  /** Switches to the next address for the next start. */
  move(): void {
    this.#addressIndex = (this.#addressIndex + 1) % this.#options.addresses.length;
  }

  async start(seed: ChurnNode | undefined): Promise<void> {
    const args = [
      `-keyring-file=${this.#file("keyring")}`,
      `-tags-file=${this.#file("tags")}`,
      `-snapshot=${this.#file("snapshot")}`,
      "-event-handler=query:who=echo $SERF_SELF_NAME",
    ];
    if (seed !== undefined) args.push(`-join=${seed.agent.gossip}`);
    const { kind, name, ip } = this;
    const agent = await Agent.start({ kind, name, ip, args });
    this.processes.push(agent);
    this.#agent = agent;
    const session = this.#options.ledger.startSession(name);
    this.#session = session;
    this.#events = await RpcClient.connect({ host: ip, port: 7373, authKey: "" });
    await this.#events.stream("user", (event) => {
      if (event.kind === "user") session.recordEvent(event.name);
    });
  }

  async cli(...args: string[]): Promise<CliResult> {
    return await this.agent.cli(args);
  }

  async kill(): Promise<void> {
    await this.#stop("SIGKILL");
  }

  /** Leaves gracefully by sending SIGINT. */
  async leave(): Promise<void> {
    await this.#stop("SIGINT");
  }

  async #stop(signal: NodeJS.Signals): Promise<void> {
    const { agent } = this;
    this.#events?.close();
    if (this.#session !== undefined) this.#session.endedAt = performance.now();
    this.#agent = undefined;
    agent.signal(signal);
    await agent.exited;
  }

  #file(name: string): string {
    return join(this.#directory, `${name}.json`);
  }
}
