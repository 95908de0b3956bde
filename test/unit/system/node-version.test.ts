import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { isSupportedNodeVersion, minNodeVersion } from "../../../src/system/node-version.ts";

test.for([
  { version: "24.20.0", isSupported: false },
  { version: "26.2.0", isSupported: false },
  { version: "26.14.9", isSupported: false },
  { version: "26.15.0", isSupported: true },
  { version: "26.100.0\n", isSupported: true },
  { version: "27.0.0-nightly", isSupported: true },
  { version: "", isSupported: false },
  { version: "not Node.js", isSupported: false },
])("$version is supported: $isSupported", ({ isSupported, version }) => {
  expect(isSupportedNodeVersion(version)).toBe(isSupported);
});

test("the minimum is that of package.json", () => {
  const { engines } = JSON.parse(readFileSync("package.json", "utf8"));
  expect(engines.node).toBe(`>=${minNodeVersion}.0`);
});
