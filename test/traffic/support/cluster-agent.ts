import { RpcClient } from "../../../src/rpc/client.ts";
import {
  type AgentKind,
  AgentProcess,
  type AgentProcessOptions,
  agentCommands,
  rpcPort,
} from "../../support/harness/agent-process.ts";

export interface AgentOptions extends AgentProcessOptions {
  readonly kind: AgentKind;
}

/** An entry in an agent's member list. */
export interface MemberEntry {
  readonly name: string;
  readonly ip: string;
  readonly status: string;
  readonly tags: Readonly<Record<string, string>>;
}

/** A gossipd or Serf agent process with default settings. */
export class ClusterAgent extends AgentProcess {
  readonly kind: AgentKind;

  private constructor(options: AgentOptions) {
    super([...agentCommands[options.kind], "agent", "-log-level=debug"], options);
    this.kind = options.kind;
  }

  /** Starts the agent and waits until it accepts RPC connections. */
  static start(options: AgentOptions): Promise<ClusterAgent> {
    return new ClusterAgent(options).waitUntilStarted();
  }

  /** Returns the agent's member list, keyed by name. */
  async members(): Promise<Map<string, MemberEntry>> {
    return await this.#withClient(async (client) => {
      const members = await client.members();
      return new Map(
        members.map(({ name, address, status, tags }) => [
          name,
          { name, ip: formatIpv4(address.ip), status, tags: Object.fromEntries(tags) },
        ]),
      );
    });
  }

  /** Joins the cluster through the seed at `address`. */
  async join(address: string): Promise<void> {
    await this.#withClient((client) => client.join([address], false));
  }

  async forceLeave(name: string): Promise<void> {
    await this.#withClient((client) => client.forceLeave(name, false));
  }

  /** Sends the signal that makes the agent leave gracefully. */
  signalLeave(): void {
    // Serf leaves gracefully only on SIGINT.
    this.signal(this.kind === "serf" ? "SIGINT" : "SIGTERM");
  }

  /** Sets and removes tags at runtime. */
  async setTags(
    tags: Readonly<Record<string, string>>,
    removedTags: readonly string[] = [],
  ): Promise<void> {
    await this.#withClient((client) => client.setTags(new Map(Object.entries(tags)), removedTags));
  }

  async #withClient<T>(action: (client: RpcClient) => Promise<T>): Promise<T> {
    const client = await RpcClient.connect({ host: this.ip, port: rpcPort, authKey: "" });
    try {
      return await action(client);
    } finally {
      client.close();
    }
  }
}

/** Serf encodes an IPv4 address in either 4 or 16 bytes. */
function formatIpv4(address: Uint8Array): string {
  return address.slice(-4).join(".");
}
