import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { packageRoot } from "../../support/harness/agent-process.js";

const { engines } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8"));
const oldestMajor = Number(/\d+/.exec(engines.node)?.[0]);

function runOnNode(major: number) {
  const preload = `data:text/javascript,Object.defineProperty(process.versions, "node", { value: "${major}.0.0" })`;
  const args = ["--import", preload, join(packageRoot, "bin/gossipd.js"), "version"];
  return spawnSync(process.execPath, args, { encoding: "utf8" });
}

test("refuses a Node.js that is older than package.json allows, and names the program", () => {
  expect(runOnNode(oldestMajor - 1)).toMatchObject({
    status: 1,
    stdout: "",
    stderr: expect.stringContaining(`Node.js ${oldestMajor} or later, but ${process.execPath} is`),
  });
});

test.for([oldestMajor, 100])("starts on Node.js %i", (major) => {
  expect(runOnNode(major)).toMatchObject({ status: 0, stderr: "" });
});
