import { formatHostPort } from "../base/address.js";
import { introduce, OperatorError, prefixed } from "../base/errors.js";
import { unquoted } from "../base/shell-words.js";
import { portNumber } from "../files/port-number.js";
import { RpcClient } from "../rpc/client.js";
import type { RpcTimeouts } from "../rpc/connection.js";
import { type Arguments, flags, type OptionSpec, type Terminal } from "./command.js";

const defaultAddress = "127.0.0.1:7373";

const connectFailure = "Error connecting to Serf agent";

/** The flags of every command that talks to an agent. */
export const rpcOptions = flags({
  "-rpc-addr HOST:PORT": `Where the agent listens for commands. Otherwise SERF_RPC_ADDR counts, then GOSSIPD_RPC_ADDR, then ${defaultAddress}.`,
  "-rpc-auth TOKEN":
    "The token that the agent asks for. Otherwise SERF_RPC_AUTH counts, then GOSSIPD_RPC_AUTH.",
});

/** As {@link flags}, for a command that talks to an agent: {@link rpcOptions} follow its own. */
export function clientFlags(table: Parameters<typeof flags>[0]): readonly OptionSpec[] {
  return [...flags(table), ...rpcOptions];
}

/** Nothing listens at the agent's address. The message is Serf's; {@link advice} is for people, on stderr. */
class NoAgentError extends OperatorError {
  readonly advice: string;

  constructor(message: string, address: string, program: string) {
    super(message, { code: "GOSSIPD_ERR_CONNECTION_REFUSED" });
    this.advice = `No agent runs at ${address}. Start one with "${program} agent", or say where it is: -rpc-addr HOST:PORT\n`;
  }
}

/** What helps against `thrown`, a line of its own; empty if its message says it all. */
export function adviceFor(thrown: unknown): string {
  if (thrown instanceof NoAgentError) return thrown.advice;
  return thrown instanceof Error && thrown.cause !== undefined ? adviceFor(thrown.cause) : "";
}

/**
 * Runs `use` with a connection to the agent that the flags and the environment name. Throws
 * OperatorError if the connection fails.
 */
export async function withAgent<T>(
  args: Arguments,
  terminal: Terminal,
  use: (agent: RpcClient) => Promise<T>,
  timeouts?: Partial<RpcTimeouts>,
): Promise<T> {
  const agent = await connectAgent(args, terminal, timeouts);
  try {
    return await use(agent);
  } finally {
    agent.close();
  }
}

/** A connection to the agent that the flags and the environment name, for the caller to close. */
export async function connectAgent(
  args: Arguments,
  { env, program }: Terminal,
  timeouts: Partial<RpcTimeouts> = {},
): Promise<RpcClient> {
  // An empty variable counts as unset, an empty flag does not.
  const authKey = args.text("rpc-auth") ?? (env.SERF_RPC_AUTH || env.GOSSIPD_RPC_AUTH || "");
  const { host, port } = agentAddress(args, env);
  try {
    return await RpcClient.connect({ host, port, authKey, timeouts });
  } catch (thrown) {
    const fault = prefixed(connectFailure, thrown);
    if (fault.code !== "GOSSIPD_ERR_CONNECTION_REFUSED") throw fault;
    throw new NoAgentError(fault.message, formatHostPort(host, port), program);
  }
}

/** Asks the agent one thing; if that fails, `failure` stands before the reason. */
export async function askAgent<T>(
  args: Arguments,
  terminal: Terminal,
  failure: string,
  ask: (agent: RpcClient) => Promise<T>,
): Promise<T> {
  return await withAgent(args, terminal, (agent) => introduce(failure, () => ask(agent)));
}

/** Resolves when the user interrupts, which does not end the process then. */
export function interrupted(terminal: Terminal): Promise<void> {
  return new Promise((resolve) => terminal.onInterrupt(resolve));
}

/** The exit code of `run`, or 1 as soon as the user interrupts. It listens before `run` begins. */
export function unlessInterrupted(terminal: Terminal, run: () => Promise<number>): Promise<number> {
  const stopped = interrupted(terminal).then(() => 1);
  return Promise.race([run(), stopped]);
}

function agentAddress(args: Arguments, env: Terminal["env"]): { host: string; port: number } {
  const address = args.text("rpc-addr") ?? (unquoted(env.SERF_RPC_ADDR ?? "") || undefined);
  if (address !== undefined) return parseHostPort(address);
  // That is the agent's own setting, which may say that it listens on all addresses.
  const { host, port } = parseHostPort(unquoted(env.GOSSIPD_RPC_ADDR ?? "") || defaultAddress);
  return { host: loopbackOf[host] ?? host, port };
}

const loopbackOf: Readonly<Record<string, string>> = { "0.0.0.0": "127.0.0.1", "::": "::1" };

/** Reads `host:port` or `[host]:port`; without a host this machine is meant. Throws OperatorError. */
function parseHostPort(address: string): { host: string; port: number } {
  const wrong = (what: string) => new OperatorError(`${connectFailure}: dial tcp: ${what}`);
  if (address === "") throw wrong("missing address");
  const [, bracketed, plain, port] = /^(?:\[([^\]]*)\]|([^:[\]]*)):([^:]*)$/.exec(address) ?? [];
  if (port === undefined) {
    const colons = !address.startsWith("[") && address.split(":").length > 2;
    throw wrong(
      `address ${address}: ${colons ? "too many colons in address" : "missing port in address"}`,
    );
  }
  const number = portNumber(port) ?? Number.POSITIVE_INFINITY;
  if (number > 65_535) throw wrong(`address ${port}: invalid port`);
  return { host: bracketed || plain || "localhost", port: number };
}
