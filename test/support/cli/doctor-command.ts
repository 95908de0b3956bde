import { runCommandLine } from "../../../src/cli/main.ts";
import type { Finding } from "../../../src/doctor/finding.ts";
import { FakeTerminal } from "./fake-terminal.ts";

export interface DoctorResult {
  readonly code: number;
  readonly verdict: string;
  readonly findings: readonly Finding[];
}

export const pathWithSbin = `${process.env.PATH}:/usr/sbin:/sbin`;

/** Runs `gossipd doctor -format=json` in-process and returns the parsed result. */
export async function runDoctor(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<DoctorResult> {
  const terminal = new FakeTerminal({ PATH: pathWithSbin, ...env });
  const code = await runCommandLine(["doctor", "-format=json", ...args], terminal);
  const report = JSON.parse(terminal.stdout) as Omit<DoctorResult, "code">;
  return { code, ...report };
}

/** Runs `gossipd doctor` in-process and returns its text output. */
export async function runDoctorText(args: readonly string[]): Promise<string> {
  const terminal = new FakeTerminal({ PATH: pathWithSbin });
  await runCommandLine(["doctor", ...args], terminal);
  return terminal.stdout;
}

/** Formats each failed check as `check: about: found`, most likely root cause first. */
export function listFailures({ findings }: DoctorResult): readonly string[] {
  return findings
    .filter(({ result }) => result === "fail")
    .map(({ about, check, found }) => `${check}: ${about}: ${found}`);
}

/** Returns the full text of all failures and warnings. */
export function formatFindings({ findings }: DoctorResult): string {
  return findings
    .filter(({ result }) => result === "fail" || result === "warn")
    .map(({ about, cause, found, remedy }) => [about, found, cause, ...remedy].join("\n"))
    .join("\n\n");
}
