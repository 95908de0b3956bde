import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { readDocPage, root } from "../../support/docs/doc-pages.ts";

const sample = `# Changelog

## 1.2.0

## 1.1.0-rc.1

- A candidate.

## 1.0.10

### Fixed

- The tenth patch.

## 1.0.1

- See [one](docs/a.md#b), [two](https://example.org/c) and [three](README.md).
`;

function extractNotes(version: string, changelog = sample): SpawnSyncReturns<string> {
  const script = join(root, "scripts/release/notes.sh");
  const args = [version, "https://example.com/tree"];
  return spawnSync(script, args, { input: changelog, encoding: "utf8" });
}

test.for([
  ["1.0.10", "### Fixed\n\n- The tenth patch.\n"],
  ["1.1.0-rc.1", "- A candidate.\n"],
])("prints only the section of %s", ([version, stdout]) => {
  expect(extractNotes(version)).toMatchObject({ status: 0, stdout });
});

test("makes relative links absolute", () => {
  expect(extractNotes("1.0.1").stdout).toBe(
    "- See [one](https://example.com/tree/docs/a.md#b), [two](https://example.org/c) and [three](https://example.com/tree/README.md).\n",
  );
});

test.for([
  ["no section", "3.0.0"],
  ["an empty section", "1.2.0"],
  ["only the section of a pre-release", "1.1.0"],
])("fails and names the heading if the version has %s", ([, version]) => {
  expect(extractNotes(version)).toMatchObject({
    status: 1,
    stdout: "",
    stderr: expect.stringContaining(`"## ${version}"`),
  });
});

test("CHANGELOG.md starts with the notes of the current version", () => {
  const changelog = readDocPage("CHANGELOG.md");
  expect(/^## (.*)$/m.exec(changelog)?.[1]).toBe(manifest.version);
  expect(extractNotes(manifest.version, changelog).status).toBe(0);
});
