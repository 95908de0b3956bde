import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("load-routes.sh installs a file that Traefik's user can read, whatever the umask", () => {
  const directory = tempDir({ "next.yml": "http: {}\n", curl: "#!/bin/sh\n" });
  chmodSync(join(directory, "curl"), 0o755);
  mkdirSync(join(directory, "dynamic"));
  const script = join(packageRoot, "handlers/lb/services/traefik/load-routes.sh");
  execFileSync("sh", ["-c", 'umask 077; exec sh "$@"', "-", script, "next.yml", directory], {
    cwd: directory,
    env: { PATH: `${directory}:${process.env.PATH}` },
  });
  expect(statSync(join(directory, "dynamic/gossipd.yml")).mode & 0o777).toBe(0o644);
});
