import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { packageRoot } from "../../support/harness/agent-process.ts";

test.for([[], ["handlers"], ["handlers/lb/haproxy.cfg"]])(
  "path %s prints an absolute path in the package",
  async (args) => {
    expect(await runCli("gossipd", ["path", ...args])).toMatchObject({
      code: 0,
      stdout: `${join(resolve(packageRoot), ...args)}\n`,
      stderr: "",
    });
  },
);

test.for([
  [["haproxy.cfg"], '"haproxy.cfg" does not ship with gossipd'],
  [[".."], '".." does not ship with gossipd'],
  [["handlers", "docs"], "Expected one file, got 2."],
] as const)("path %j fails and prints nothing to stdout", async ([args, message]) => {
  const { code, stderr, stdout } = await runCli("gossipd", ["path", ...args]);
  expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
  expect(stderr).toContain(message);
});
