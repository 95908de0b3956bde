import { AgentProgram, rpcPort } from "#kit/agent-program.js";
import type { Program } from "#kit/program.js";
import { RpcClient } from "#rpc/client.js";
import { commands, type Kind } from "./kinds.js";

/** An agent with more to do than it can still has to answer within this, in ms. */
const answerLimit = 60_000;

export interface AgentOptions {
  readonly kind: Kind;
  readonly name: string;
  readonly ip: string;
  readonly args?: readonly string[];
}

/** Starts an agent with its stock settings and does not wait for it. */
export function startAgent(options: AgentOptions): Program {
  // With it the image's agent renews the file for health checks.
  const env = { GOSSIPD_RPC_ADDR: `${options.ip}:${rpcPort}` };
  return new AgentProgram([...commands[options.kind], "agent"], {
    ...options,
    env,
    stdout: "ignore",
  });
}

/** A running agent, and our connection to its RPC. */
export class BenchAgent {
  readonly kind: Kind;
  readonly name: string;
  readonly ip: string;
  readonly rpc: RpcClient;
  readonly #child: Program;

  /** Resolves when the RPC answers. */
  static async start(options: AgentOptions): Promise<BenchAgent> {
    const child = startAgent(options);
    let rpc: RpcClient | undefined;
    await child.becomes("answers", async () => {
      const timeouts = { answer: answerLimit };
      const target = { host: options.ip, port: rpcPort, authKey: "", timeouts };
      rpc = await RpcClient.connect(target).catch(() => undefined);
      return rpc !== undefined;
    });
    return new BenchAgent(options, child, rpc as RpcClient);
  }

  private constructor(options: AgentOptions, child: Program, rpc: RpcClient) {
    this.kind = options.kind;
    this.name = options.name;
    this.ip = options.ip;
    this.rpc = rpc;
    this.#child = child;
  }

  get pid(): number {
    return this.#child.pid;
  }

  get runs(): boolean {
    return this.#child.runs;
  }

  /** What it wrote to stderr lately. */
  get errors(): string {
    return this.#child.stderr;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.signal(signal);
  }

  /** Resolves when the process is gone. */
  async ended(): Promise<void> {
    await this.#child.ended;
  }

  async end(): Promise<void> {
    this.rpc.close();
    await this.#child.kill();
  }
}
