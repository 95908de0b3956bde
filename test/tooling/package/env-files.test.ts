import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("npm pack omits the files in which the Compose examples keep their keys", () => {
  const cwd = tempDir();
  const { files, name, version } = JSON.parse(
    readFileSync(join(packageRoot, "package.json"), "utf8"),
  );
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ files, name, version }));
  mkdirSync(join(cwd, "docker/lab"), { recursive: true });
  for (const file of [".env", ".env.local", "compose.yml"])
    writeFileSync(join(cwd, "docker/lab", file), "");
  const output = execFileSync("npm", ["pack", "--dry-run", "--json", "--offline"], {
    cwd,
    encoding: "utf8",
  });
  expect(output).toContain("docker/lab/compose.yml");
  expect(output).not.toContain(".env");
});
