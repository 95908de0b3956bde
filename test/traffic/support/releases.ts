import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, renameSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { packageRoot } from "../../support/harness/agent-process.ts";

/** The newest recorded release, as `VERSION-COMMIT`. Only its programs must work with this build. */
export const previousRelease = readdirSync(join(packageRoot, "test/fixtures/releases"))
  .sort((a, b) => a.localeCompare(b, "en", { numeric: true }))
  .at(-1) as string;

/** Builds the previous release from the repository's history, once per machine. Returns its executable. */
export function buildPreviousRelease(): string {
  const directory = join(tmpdir(), `gossipd-release-${previousRelease}`);
  if (!existsSync(directory)) {
    const staged = mkdtempSync(`${directory}-`);
    const script = `git -C "$1" archive "$2" | tar -x
      npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error
      npm run --silent build`;
    const commit = previousRelease.slice(-7);
    const args = ["-eo", "pipefail", "-c", script, "bash", packageRoot, commit];
    execFileSync("bash", args, { cwd: staged });
    renameSync(staged, directory);
  }
  return join(directory, "bin/gossipd.js");
}
