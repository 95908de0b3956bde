import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Finding } from "../../../src/doctor/finding.ts";
import { findProgram } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";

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

/**
 * Returns a PATH that is the same on every machine. It has a few POSIX utilities, and stubs that
 * succeed without output for shellcheck and for each name in `stubs`.
 */
export function createSearchPath(...stubs: string[]): string {
  const dir = new TestDirectory();
  for (const name of ["cat", "sh", "sleep"]) {
    symlinkSync(findProgram(name) as string, join(dir.path, name));
  }
  for (const name of ["shellcheck", ...stubs]) dir.writeFile(name, "#!/bin/sh\n");
  return dir.path;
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
