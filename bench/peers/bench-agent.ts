import { assert } from "../../src/base/errors.ts";
import { RpcClient } from "../../src/rpc/client.ts";
import { type AgentKind, AgentProcess, rpcPort } from "../../test/support/harness/agent-process.ts";
import { resolveCommand } from "./kinds.ts";

/** RPC timeout in ms. It is generous because the benchmarks overload the agent. */
const rpcTimeout = 60_000;

export interface AgentOptions {
  readonly kind: AgentKind;
  readonly name: string;
  readonly ip: string;
  readonly args?: readonly string[];
  /** The program to run instead of the usual one for `kind`. */
  readonly program?: string | undefined;
  readonly env?: Readonly<Record<string, string>>;
  readonly within?: readonly string[];
}

/** An agent with default settings and an RPC connection to it. Its stdout is discarded. */
export class BenchAgent extends AgentProcess {
  readonly kind: AgentKind;
  #client: RpcClient | undefined;

  /** Spawns the agent without waiting for it to be ready. */
  constructor(options: AgentOptions) {
    // With this variable set, the Docker image's agent refreshes its health check file.
    const env = { ...options.env, GOSSIPD_RPC_ADDR: `${options.ip}:${rpcPort}` };
    const command =
      options.program === undefined ? resolveCommand(options.kind) : [options.program];
    super([...command, "agent"], { ...options, env, stdout: "ignore" });
    this.kind = options.kind;
  }

  /** Spawns the agent and resolves when its RPC port accepts a connection. */
  static start(options: AgentOptions): Promise<BenchAgent> {
    return new BenchAgent(options).#connect();
  }

  async #connect(): Promise<this> {
    const target = { host: this.ip, port: rpcPort, authKey: "", timeouts: { answer: rpcTimeout } };
    await this.waitFor("answers", async () => {
      this.#client = await RpcClient.connect(target).catch(() => undefined);
      return this.#client !== undefined;
    });
    return this;
  }

  get client(): RpcClient {
    assert(this.#client !== undefined, "the agent has finished starting");
    return this.#client;
  }

  override async end(): Promise<void> {
    this.#client?.close();
    await this.kill();
  }
}
