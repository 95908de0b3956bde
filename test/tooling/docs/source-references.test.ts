import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { readDocPage, root } from "../../support/docs/doc-pages.ts";

const architecturePages = ["docs/architecture.md", "docs/balancer-internals.md"];
const pages = [...architecturePages, "docs/development.md", "CONTRIBUTING.md"];

test.for(pages)("every source path in %s exists", (page) => {
  const paths = readDocPage(page).match(/(?<=`)(?:src|test|scripts|\.ci)\/[\w./-]+(?=`)/g) ?? [];
  expect(paths).not.toEqual([]);
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([]);
});

test("every identifier that the architecture pages attribute to a source file appears in that file", () => {
  const text = architecturePages.map(readDocPage).join("\n");
  const references = [...text.matchAll(/`(?:\w+\.)?(\w+)`\s+(?:in\s+|\()`(src\/[\w./-]+\.ts)`/g)];
  expect(references).not.toEqual([]);
  const stale = references.filter(
    ([, name, file = ""]) => !new RegExp(`\\b${name}\\b`).test(readDocPage(file)),
  );
  expect(stale.map(([reference]) => reference)).toEqual([]);
});
