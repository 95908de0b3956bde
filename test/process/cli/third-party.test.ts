import { join } from "node:path";
import { expect, test } from "vitest";
import { bundledPackages, checkDeclared } from "../../../scripts/build/third-party.ts";
import { packageRoot } from "../../support/harness/agent-process.ts";

const packages = [{ name: "leven", version: "4.1.0" }];

test("lists each bundled npm package once, including scoped packages", () => {
  const paths = ["msgpackr/pack.js", "msgpackr/unpack.js", "@pinojs/redact/index.js"].map((path) =>
    join(packageRoot, "node_modules", path),
  );
  expect(bundledPackages(["src/cli/main.ts", ...paths])).toMatchObject([
    { name: "@pinojs/redact" },
    { name: "msgpackr" },
  ]);
});

test("accepts a bundled package that is pinned to the bundled version", () => {
  expect(() => checkDeclared(packages, { leven: "4.1.0" })).not.toThrow();
});

test.for([
  ["undeclared", {}],
  ["declared with a range", { leven: "^4.1.0" }],
  ["pinned to another version", { leven: "4.0.0" }],
] as const)("rejects a bundled package that is %s", ([, dependencies]) => {
  expect(() => checkDeclared(packages, dependencies)).toThrow("--save-exact leven@4.1.0");
});
