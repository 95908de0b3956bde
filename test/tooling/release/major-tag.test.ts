import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import { root } from "../../support/docs/doc-pages.ts";

test.for([
  { release: "the first of its major version", version: "1.0.0", others: "v0.10.0", tag: "1" },
  { release: "a patch of the newest line", version: "1.1.1", others: "v1.0.7 v1.1.0", tag: "1" },
  { release: "a two-digit minor version", version: "1.10.0", others: "v1.9.0", tag: "1" },
  { release: "a two-digit patch version", version: "1.0.10", others: "v1.0.9", tag: "1" },
  { release: "older than a pre-release", version: "1.0.1", others: "v1.1.0-rc.1", tag: "1" },
  { release: "the newest of an older major", version: "1.4.1", others: "v2.5.0 v11.6.0", tag: "1" },
  { release: "a patch of an older line", version: "1.9.1", others: "v1.10.0", tag: "" },
  { release: "a pre-release", version: "1.1.0-rc.1", others: "v1.0.0", tag: "" },
  { release: "a pre-release of a new major", version: "2.0.0-rc.1", others: "v1.0.0", tag: "" },
])("prints $tag for $version, which is $release", ({ others, tag, version }) => {
  const input = `v${version} ${others} `.replaceAll(" ", "\n");
  const script = join(root, "scripts/release/major-tag.sh");
  expect(execFileSync(script, [version], { input, encoding: "utf8" }).trim()).toBe(tag);
});
