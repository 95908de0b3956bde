import { runCommandLine } from "../../src/cli/main.js";
import type { Finding } from "../../src/doctor/finding.js";
import { FakeTerminal } from "../cli/fake-terminal.js";

export interface Diagnosed {
  readonly code: number;
  readonly verdict: string;
  readonly findings: readonly Finding[];
}

export const path = `${process.env.PATH}:/usr/sbin:/sbin`;

/** Runs `gossipd doctor -format=json` in-process and returns the parsed result. */
export async function diagnose(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Diagnosed> {
  const terminal = new FakeTerminal({ PATH: path, ...env });
  const code = await runCommandLine(["doctor", "-format=json", ...args], terminal);
  const said = JSON.parse(terminal.stdout) as Omit<Diagnosed, "code">;
  return { code, ...said };
}

/** Runs `gossipd doctor` in-process and returns its text output. */
export async function diagnosis(args: readonly string[]): Promise<string> {
  const terminal = new FakeTerminal({ PATH: path });
  await runCommandLine(["doctor", ...args], terminal);
  return terminal.stdout;
}

/** Formats each failed check as `check: about: found`, most likely root cause first. */
export function faultsOf({ findings }: Diagnosed): readonly string[] {
  return findings
    .filter(({ result }) => result === "fail")
    .map(({ about, check, found }) => `${check}: ${about}: ${found}`);
}

/** Returns the full text of all failures and warnings. */
export function wordsOf({ findings }: Diagnosed): string {
  return findings
    .filter(({ result }) => result === "fail" || result === "warn")
    .map(({ about, cause, found, remedy }) => [about, found, cause, ...remedy].join("\n"))
    .join("\n\n");
}
