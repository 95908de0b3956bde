import type { Finding } from "../../../src/doctor/finding.ts";
import type { ComposeProject } from "./project.ts";

export interface Diagnosis {
  readonly exitCode: number;
  /** The failed checks, in report order. */
  readonly failures: readonly Finding[];
}

/** Runs `gossipd doctor` in a service's container. */
export async function diagnose(project: ComposeProject, service: string): Promise<Diagnosis> {
  const output = await project.exec(service, 'gossipd doctor -format json; echo "exit $?"');
  const [, json = "{}", status] = /^(.*)exit (\d+)\s*$/s.exec(output) ?? [];
  const { findings } = JSON.parse(json) as { readonly findings: readonly Finding[] };
  return {
    exitCode: Number(status),
    failures: findings.filter(({ result }) => result === "fail"),
  };
}

/** Returns all text of a finding as one string. */
export function formatFinding({ about, cause, found, remedy }: Finding): string {
  return [about, found, cause ?? "", ...remedy].join("\n");
}

/** A remedy command and the service whose container it must run in. */
export interface RemedyCommand {
  readonly service: string;
  readonly command: string;
}

/**
 * Extracts the commands from the remedies. Skips alternatives, and the log hint for a program that
 * is being restarted.
 */
export function extractRemedyCommands(failures: readonly Finding[]): readonly RemedyCommand[] {
  return failures.flatMap(({ remedy }) =>
    remedy.flatMap((line) => {
      const [, service, command] =
        /^on ([\w-]+): (?!or |check the application|if \d+ is)(.+)$/s.exec(line) ?? [];
      return service === undefined || command === undefined ? [] : [{ service, command }];
    }),
  );
}
