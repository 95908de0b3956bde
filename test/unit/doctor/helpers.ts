import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Finding } from "../../../src/doctor/finding.js";
import { tempDir } from "../../support/temp-dir.js";

/** A temporary directory that is removed when the test finishes. */
export class TestDirectory {
  readonly path = tempDir();

  /** Writes a file, creating its parent directories. The file is executable by default. */
  writeFile(name: string, text: string | Uint8Array, mode = 0o755): string {
    const path = join(this.path, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
    chmodSync(path, mode);
    return path;
  }

  mkdir(name: string): string {
    const path = join(this.path, name);
    mkdirSync(path, { recursive: true });
    return path;
  }
}

/** Returns `result: summary` for each finding. */
export function summarizeFindings(findings: readonly Finding[]): readonly string[] {
  return findings.map(({ found, result }) => `${result}: ${found}`);
}

/** Returns the full text of all warnings and failures, for substring assertions. */
export function formatProblems(findings: readonly Finding[]): string {
  const problems = findings.filter(({ result }) => result === "fail" || result === "warn");
  return problems
    .map(({ about, cause, found, remedy }) => [about, found, cause, ...remedy].join("\n"))
    .join("\n\n");
}
