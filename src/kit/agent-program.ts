import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Millis } from "../base/units.js";
import { Program, type ProgramOptions } from "./program.js";

/** Where this package is. */
export const packageRoot = fileURLToPath(new URL("../..", import.meta.url));

/** Our own program, as a user starts it. */
export const gossipdBin = join(packageRoot, "bin", "gossipd.js");

/** The programs that can stand behind an agent, each with what precedes its arguments. */
export const commands = { serf: ["serf"], gossipd: [process.execPath, gossipdBin] } as const;

export type Kind = keyof typeof commands;

export const gossipPort = 7_946;
export const rpcPort = 7_373;

export interface AgentProgramOptions extends ProgramOptions {
  readonly name: string;
  readonly ip: string;
  readonly port?: number;
  readonly rpcPort?: number;
  readonly tags?: Readonly<Record<string, string>>;
  /** Addresses of members. */
  readonly join?: readonly string[];
  readonly args?: readonly string[];
}

/** The process of an agent, gossipd's or Serf's. */
export class AgentProgram extends Program {
  readonly name: string;
  readonly ip: string;
  /** Its two addresses, as `ip:port`. */
  readonly gossip: string;
  readonly rpc: string;

  /** `command` is what precedes the flags, such as `serf agent`. */
  constructor(command: readonly string[], options: AgentProgramOptions) {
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

  /** Resolves when its RPC answers and it has joined the members that it was given. */
  async started(limit?: Millis): Promise<this> {
    await this.becomes("runs", () => this.said.includes("Log data will now stream in"), limit);
    return this;
  }
}
