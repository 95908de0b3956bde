import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { packageRoot } from "../../support/harness/agent-process.ts";

const { engines } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8"));
const [major, minor] = engines.node.match(/\d+/g).map(Number);

function runOnNode(version: string) {
  const preload = `data:text/javascript,Object.defineProperty(process.versions, "node", { value: "${version}.0" })`;
  const args = ["--import", preload, join(packageRoot, "bin/gossipd.js"), "version"];
  return spawnSync(process.execPath, args, { encoding: "utf8" });
}

test.for([`${major - 1}.${minor + 1}`, `${major}.${minor - 1}`])(
  "refuses Node.js %s, which package.json does not allow, and names the program",
  (version) => {
    expect(runOnNode(version)).toMatchObject({
      status: 1,
      stdout: "",
      stderr: expect.stringContaining(
        `Node.js ${major}.${minor} or later, but ${process.execPath} is`,
      ),
    });
  },
);

test.for([`${major}.${minor}`, `${major + 1}.0`])("starts on Node.js %s", (version) => {
  expect(runOnNode(version)).toMatchObject({ status: 0, stderr: "" });
});
