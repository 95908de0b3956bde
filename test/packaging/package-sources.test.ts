import { execFileSync, spawnSync } from "node:child_process";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { packageRoot } from "../support/harness/agent-process.ts";
import { missingPrograms } from "../support/system/programs.ts";
import { Root } from "./root.ts";

/** Runs the script on an archive that lists one version of dash. */
function downloadSources(root: Root, version: string): { status: number | null; stderr: string } {
  root.write("lib/gossipd/licences/SOURCES", `dash ${version} (source package dash ${version})\n`);
  const options = { cwd: root.directory, encoding: "utf8" } as const;
  execFileSync("tar", ["-czf", "release.tar.gz", "lib"], options);
  return spawnSync(
    join(packageRoot, "scripts/package/download-sources.sh"),
    ["release.tar.gz"],
    options,
  );
}

describe.runIf(missingPrograms("apt-get").length === 0)("download-sources.sh", () => {
  test("writes the source code of the listed packages beside the archive", () => {
    const root = new Root(tmpdir());
    const version = String(execFileSync("dpkg-query", ["-Wf", `\${source:Version}`, "dash"]));
    expect(downloadSources(root, version)).toMatchObject({ status: 0 });
    const files = String(execFileSync("tar", ["-tf", root.path("release-sources.tar")]));
    expect(files).toContain(`dash_${version}.dsc`);
    expect(files).toMatch(/dash_.*orig\.tar/);
  });

  test("fails and writes nothing if the mirror lacks the exact version", () => {
    const root = new Root(tmpdir());
    const stderr = expect.stringContaining("apt-get upgrade");
    expect(downloadSources(root, "0.0.1-1")).toMatchObject({ status: 1, stderr });
    expect(root.has("release-sources.tar")).toBe(false);
  });
});
