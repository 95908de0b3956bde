import { assert } from "#base/errors.js";
import { AgentProgram, type Kind, rpcPort } from "#kit/agent-program.js";
import { RpcClient } from "#rpc/client.js";
import { commandOf } from "./kinds.js";

/** An agent with more to do than it can still has to answer within this, in ms. */
const answerLimit = 60_000;

export interface AgentOptions {
  readonly kind: Kind;
  readonly name: string;
  readonly ip: string;
  readonly args?: readonly string[];
}

/** An agent with its stock settings whose log is not read, and our connection to its RPC. */
export class BenchAgent extends AgentProgram {
  readonly kind: Kind;
  #client: RpcClient | undefined;

  /** Starts it and does not wait for it. */
  constructor(options: AgentOptions) {
    // With it the image's agent renews the file for health checks.
    const env = { GOSSIPD_RPC_ADDR: `${options.ip}:${rpcPort}` };
    super([...commandOf(options.kind), "agent"], { ...options, env, stdout: "ignore" });
    this.kind = options.kind;
  }

  /** Resolves when the RPC answers. */
  static start(options: AgentOptions): Promise<BenchAgent> {
    return new BenchAgent(options).#connected();
  }

  async #connected(): Promise<this> {
    const target = { host: this.ip, port: rpcPort, authKey: "", timeouts: { answer: answerLimit } };
    await this.becomes("answers", async () => {
      this.#client = await RpcClient.connect(target).catch(() => undefined);
      return this.#client !== undefined;
    });
    return this;
  }

  get client(): RpcClient {
    assert(this.#client !== undefined, "the agent was waited for");
    return this.#client;
  }

  override async end(): Promise<void> {
    this.#client?.close();
    await this.kill();
  }
}
