import { expect, test } from "vitest";
import { flattenCommandTree, loadCommandTree } from "../../../src/cli/completion/command-tree.ts";
import { commandRegistry } from "../../../src/cli/registry.ts";
import { runAtTerminal, runCliCommand } from "../../support/cli/run-command.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

const names = flattenCommandTree(await loadCommandTree(commandRegistry))
  .filter(({ command }) => command.options.some(({ flag }) => flag === "format"))
  .map(({ command }) => command.name);

const error = 'Encoding error: Invalid output format "yaml"\n';
const hint = "Use one of these formats: text, json.\n";

/** The commands that need an argument, or whose result differs from the usual one. */
const exceptions: Readonly<Record<string, object>> = {
  members: { stderr: "Use one of these formats: text, json, csv, hosts, env, template.\n" },
  query: { args: ["load"], stdout: "Invalid format: yaml\n" },
  why: { args: ["web1"] },
  "lb status": { code: 2, stdout: "", stderr: error + hint },
};

test.for([...names, "members -watch", "members -agree"])(
  "%s -format yaml lists the valid formats only at a terminal",
  async (name) => {
    const { args = [], ...expected } = {
      code: 1,
      stdout: error,
      stderr: hint,
      ...exceptions[name],
    };
    const agent = await TestRpcServer.start();
    const argv = [...name.split(" "), "-format=yaml", ...args];
    expect(await runAtTerminal(agent, ...argv)).toEqual(expected);
    const stderr = expected.stderr.replace(/Use one of .*\n/, "");
    expect(await runCliCommand(agent, ...argv)).toEqual({ ...expected, stderr });
  },
);
