// A rule that names paths as text stops checking anything when its files move, without failing.
import { globSync, readFileSync } from "node:fs";
import { matchesGlob } from "node:path";
import { expect, test } from "vitest";

const files = globSync("{bench,bin,demo,docker,scripts,src,test,*.ts}{,/**}", {
  exclude: ["test/fixtures/*/*", "**/node_modules"],
});

function listUnmatched(patterns: readonly string[]): string[] {
  expect(patterns).not.toEqual([]);
  return patterns.filter((pattern) => !files.some((file) => matchesGlob(file, pattern)));
}

const { overrides } = JSON.parse(readFileSync("biome.json", "utf8"));

test("every path of the linter's overrides matches a file", () => {
  const patterns = overrides.flatMap(({ includes }) => includes);
  expect(listUnmatched(patterns.map((pattern) => pattern.replace(/^!/, "")))).toEqual([]);
});

test("every path that the linter forbids to import matches a file", () => {
  const patterns = overrides
    .flatMap(({ linter }) => linter.rules.style?.noRestrictedImports?.options.patterns ?? [])
    .flatMap(({ group }) => group);
  expect(listUnmatched(patterns.filter((pattern) => pattern.includes("/")))).toEqual([]);
});

test("every entry point and project file of knip exists", () => {
  const { entry, project } = JSON.parse(readFileSync("knip.json", "utf8"));
  expect(listUnmatched([...entry, ...project])).toEqual([]);
});

test("every directory of the simulation stage has long tests", () => {
  const [, word] = /^simulation_dirs=\((.*)\)$/m.exec(readFileSync(".ci/common.sh", "utf8")) ?? [];
  const [, parent, names] = /^(.*)\{(.*)\}\/$/.exec(word) ?? [];
  const patterns = names.split(",").map((name) => `${parent}${name}/**/*.long.test.ts`);
  expect(listUnmatched(patterns)).toEqual([]);
});
