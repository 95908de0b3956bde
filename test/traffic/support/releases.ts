import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, renameSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { packageRoot } from "../../support/harness/agent-process.js";

/** The recorded releases, as `VERSION-COMMIT`, in the order of their version numbers. */
export const releases = readdirSync(join(packageRoot, "test/fixtures/releases")).sort((a, b) =>
  a.localeCompare(b, "en", { numeric: true }),
);

/** Builds a release from the repository's history, once per machine. Returns its executable. */
export function buildRelease(release: string): string {
  const directory = join(tmpdir(), `gossipd-release-${release}`);
  if (!existsSync(directory)) {
    const staged = mkdtempSync(`${directory}-`);
    const script = `git -C "$1" archive "$2" | tar -x
      npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error
      npm run --silent build`;
    const args = ["-eo", "pipefail", "-c", script, "bash", packageRoot, release.slice(-7)];
    execFileSync("bash", args, { cwd: staged });
    renameSync(staged, directory);
  }
  return join(directory, "bin/gossipd.js");
}
