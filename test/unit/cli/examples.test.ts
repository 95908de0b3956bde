import { describe, expect, test } from "vitest";
import { parseArguments } from "../../../src/cli/argv.ts";
import { flattenCommandTree, loadCommandTree } from "../../../src/cli/completion/command-tree.ts";
import { runCommandLine } from "../../../src/cli/main.ts";
import { commandRegistry } from "../../../src/cli/registry.ts";
import { FakeTerminal } from "../../support/cli/fake-terminal.ts";

const commands = flattenCommandTree(await loadCommandTree(commandRegistry)).map(
  ({ command }) => command,
);

/** Splits an example into arguments. The examples use quotes only around whole arguments. */
function splitArguments(line: string): string[] {
  return Array.from(line.matchAll(/(['"])(.*?)\1|\S+/g), ([word, , quoted]) => quoted ?? word);
}

describe.for(commands)("$name", ({ examples, name }) => {
  test("-h shows at least one example that fits in 80 columns", async () => {
    const terminal = new FakeTerminal({});
    await runCommandLine([...name.split(" "), "-h"], terminal);
    const section = /^Examples:\n(.+\n)+/m.exec(terminal.stdout)?.[0] ?? "";
    expect(section).toContain(`:\n    gossipd ${name}`);
    expect(section.split("\n").filter((line) => line.length > 80)).toEqual([]);
  });

  test.for(Object.values(examples))("the example '%s' parses", (args) => {
    expect(`${args} `.startsWith(`${name} `)).toBe(true);
    // A subcommand follows its parent in the list, so the last match is the most specific.
    const command = commands.findLast((candidate) => `${args} `.startsWith(`${candidate.name} `));
    if (command === undefined) throw new Error(`No command matches "${args}"`);
    const argv = splitArguments(args.slice(command.name.length));
    const { positionals } = parseArguments(command, argv);
    // The parser treats an unknown flag after a positional argument as another positional.
    const unknownFlags = positionals.filter((argument) => argument.startsWith("-"));
    if (command.tail !== "application") expect(unknownFlags).toEqual([]);
    if (command.subcommands !== undefined) expect(positionals).toEqual([]);
  });
});

test("agent -h shows examples, ten common flags, and every other flag in at most two lines", async () => {
  const terminal = new FakeTerminal({});
  await runCommandLine(["agent", "-h"], terminal);
  const [, , examples, ...sections] = terminal.stdout.split("\n\n");
  const [common = [], others = []] = sections.map((text) => text.split(/\n(?= {2}-)/).slice(1));
  expect(examples).toMatch(/^Examples:/);
  expect(common).toHaveLength(10);
  expect(others.filter((entry) => entry.split("\n").length > 2)).toEqual([]);
  expect(common.length + others.length).toBe(
    commands.find(({ name }) => name === "agent")?.options.length,
  );
});
