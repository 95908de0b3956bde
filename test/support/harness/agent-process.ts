import { join } from "node:path";
import type { Millis } from "../../../src/base/units.ts";
import { findPackageRoot } from "../../../src/system/package-root.ts";
import { ManagedProcess, type ManagedProcessOptions } from "./managed-process.ts";

export const packageRoot = findPackageRoot();

/** Path of the gossipd executable. */
export const gossipdBin = join(packageRoot, "bin", "gossipd.js");

/** The command prefix for each agent implementation. */
export const agentCommands = { serf: ["serf"], gossipd: [process.execPath, gossipdBin] } as const;

export type AgentKind = keyof typeof agentCommands;

/** `npm test` sets another port, because an agent on 0.0.0.0:7946 takes that port on every address. */
export const gossipPort = Number(process.env.TEST_GOSSIP_PORT ?? 7_946);
export const rpcPort = 7_373;

export interface AgentProcessOptions extends ManagedProcessOptions {
  readonly name: string;
  readonly ip: string;
  readonly port?: number;
  readonly rpcPort?: number;
  readonly tags?: Readonly<Record<string, string>>;
  /** Seed addresses to join. */
  readonly join?: readonly string[];
  readonly args?: readonly string[];
}

/** A gossipd or Serf agent running as a child process. */
export class AgentProcess extends ManagedProcess {
  readonly name: string;
  readonly ip: string;
  /** The gossip and RPC addresses, as `ip:port`. */
  readonly gossip: string;
  readonly rpc: string;

  /** `command` is the part of the command line before the flags, such as `serf agent`. */
  constructor(command: readonly string[], options: AgentProcessOptions) {
    const { args = [], ip, join: seeds = [], name, tags = {} } = options;
    const gossip = `${ip}:${options.port ?? gossipPort}`;
    const rpc = `${ip}:${options.rpcPort ?? rpcPort}`;
    const flags = [
      `-node=${name}`,
      `-bind=${gossip}`,
      `-rpc-addr=${rpc}`,
      ...Object.entries(tags).map(([tag, value]) => `-tag=${tag}=${value}`),
      ...seeds.map((address) => `-join=${address}`),
    ];
    super(`agent ${name}`, [...command, ...flags, ...args], options);
    this.name = name;
    this.ip = ip;
    this.gossip = gossip;
    this.rpc = rpc;
  }

  /** Resolves when the agent serves RPC and has joined its seeds. */
  async waitUntilStarted(timeout?: Millis): Promise<this> {
    await this.waitFor(
      "runs",
      () => this.combinedOutput.includes("Log data will now stream in"),
      timeout,
    );
    return this;
  }
}
