import { runCommandLine } from "../../src/cli/main.js";
import type { Bench } from "../rpc/bench.js";
import { FakeTerminal } from "./fake-terminal.js";

export interface Ran {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A command that is running in this process. */
export interface Running {
  readonly terminal: FakeTerminal;
  readonly ran: Promise<Ran>;
}

/** Starts a command against `agent`. `args` are the command's name and arguments. */
export function begin(bench: Pick<Bench, "host" | "port">, ...words: readonly string[]): Running {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `${bench.host}:${bench.port}` });
  const ran = runCommandLine(words, terminal).then((code) => {
    return { code, stdout: terminal.stdout, stderr: terminal.stderr };
  });
  return { terminal, ran };
}

/** Runs a command against `agent` and resolves with its exit code and output. */
export async function run(
  bench: Pick<Bench, "host" | "port">,
  ...words: readonly string[]
): Promise<Ran> {
  return await begin(bench, ...words).ran;
}

export const good = (stdout: string): Ran => ({ code: 0, stdout, stderr: "" });
export const bad = (stdout: string): Ran => ({ code: 1, stdout, stderr: "" });
