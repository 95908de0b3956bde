import { runCommandLine } from "../../../src/cli/main.ts";
import type { TestRpcServer } from "../rpc/test-server.ts";
import { FakeTerminal } from "./fake-terminal.ts";

export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A command that is running in this process. */
export interface RunningCommand {
  readonly terminal: FakeTerminal;
  readonly result: Promise<CommandResult>;
}

/** Starts a command against `agent`. `args` are the command's name and arguments. */
export function startCommand(
  agent: Pick<TestRpcServer, "host" | "port">,
  ...args: readonly string[]
): RunningCommand {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `${agent.host}:${agent.port}` });
  const result = runCommandLine(args, terminal).then((code) => {
    return { code, stdout: terminal.stdout, stderr: terminal.stderr };
  });
  return { terminal, result };
}

/** Runs a command against `agent` and resolves with its exit code and output. */
export async function runCliCommand(
  agent: Pick<TestRpcServer, "host" | "port">,
  ...args: readonly string[]
): Promise<CommandResult> {
  return await startCommand(agent, ...args).result;
}

/** Like {@link runCliCommand}, but stderr is a terminal. */
export async function runAtTerminal(
  agent: Pick<TestRpcServer, "host" | "port">,
  ...args: readonly string[]
): Promise<CommandResult> {
  const { result, terminal } = startCommand(agent, ...args);
  terminal.stderrColumns = 80;
  return await result;
}

export const successResult = (stdout: string): CommandResult => ({ code: 0, stdout, stderr: "" });
export const failureResult = (stdout: string): CommandResult => ({ code: 1, stdout, stderr: "" });
