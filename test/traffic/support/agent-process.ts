import {
  AgentProgram,
  type AgentProgramOptions,
  commands,
  type Kind,
  rpcPort,
} from "#kit/agent-program.js";
import { RpcClient } from "#rpc/client.js";

export interface AgentOptions extends AgentProgramOptions {
  readonly kind: Kind;
}

/** A member as an agent shows it. */
export interface SeenMember {
  readonly name: string;
  readonly ip: string;
  readonly status: string;
  readonly tags: Readonly<Record<string, string>>;
}

/** A real agent, gossipd's or Serf's, with its stock settings. */
export class AgentProcess extends AgentProgram {
  readonly kind: Kind;

  private constructor(options: AgentOptions) {
    super([...commands[options.kind], "agent", "-log-level=debug"], options);
    this.kind = options.kind;
  }

  /** Starts it and waits until its RPC answers. */
  static start(options: AgentOptions): Promise<AgentProcess> {
    return new AgentProcess(options).started();
  }

  /** The members that it shows, by name. */
  async members(): Promise<Map<string, SeenMember>> {
    return await this.#ask(async (client) => {
      const members = await client.members();
      return new Map(
        members.map(({ name, address, status, tags }) => [
          name,
          { name, ip: textOf(address.ip), status, tags: Object.fromEntries(tags) },
        ]),
      );
    });
  }

  /** Has it join the cluster of the member at `address`. */
  async join(address: string): Promise<void> {
    await this.#ask((client) => client.join([address], false));
  }

  /** As a service manager asks it to end, in order. */
  askToLeave(): void {
    // Serf's agent leaves only at an interrupt.
    this.signal(this.kind === "serf" ? "SIGINT" : "SIGTERM");
  }

  /** Changes its tags while it runs. */
  async setTags(
    tags: Readonly<Record<string, string>>,
    gone: readonly string[] = [],
  ): Promise<void> {
    await this.#ask((client) => client.setTags(new Map(Object.entries(tags)), gone));
  }

  async #ask<T>(question: (client: RpcClient) => Promise<T>): Promise<T> {
    const client = await RpcClient.connect({ host: this.ip, port: rpcPort, authKey: "" });
    try {
      return await question(client);
    } finally {
      client.close();
    }
  }
}

/** Serf's agents give an IPv4 address in 4 or in 16 bytes. */
function textOf(address: Uint8Array): string {
  return address.slice(-4).join(".");
}
