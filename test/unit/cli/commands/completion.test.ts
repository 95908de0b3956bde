import { describe, expect, test } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { commandRegistry } from "../../../../src/cli/registry.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";

async function runCompletion(args: readonly string[], program = "gossipd") {
  const terminal = new FakeTerminal({}, program);
  const code = await runCommandLine(["completion", ...args], terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

describe.for(["bash", "zsh", "fish"])("%s completion script", (shell) => {
  test("includes every command, subcommand and flag", async () => {
    const { code, stdout } = await runCompletion([shell]);
    expect(code).toBe(0);
    for (const entry of commandRegistry) {
      expect(stdout).toContain(entry.name);
      const command = await entry.load();
      const commands = [
        command,
        ...(command.subcommands ?? []).map((subcommand) => subcommand.command),
      ];
      for (const { flag } of commands.flatMap(({ options }) => options)) {
        expect(stdout).toMatch(new RegExp(`[ '*]-(o )?${flag}[ '=[]`));
      }
    }
  });

  test("includes the values of enumerated flags", async () => {
    const { stdout } = await runCompletion([shell]);
    for (const values of ["lan wan local", "text json", "bash zsh fish", "trace debug info"]) {
      expect(stdout).toContain(values);
    }
  });

  test("uses the name that the program was invoked as", async () => {
    const { stdout } = await runCompletion([shell], "serf");
    expect(stdout).toMatch(/_serf/);
    expect(stdout).not.toContain("gossipd");
  });
});

test("offers no completions for secret or free-text flags", async () => {
  const { stdout } = await runCompletion(["bash"]);
  expect(stdout).not.toMatch(/agent:-(encrypt|node)'\)|:-rpc-auth'\)/);
});

test.for([
  [
    [],
    /^A shell must be specified: bash, zsh or fish\.\n\nUsage: gossipd completion bash\|zsh\|fish\n/,
  ],
  [["tcsh"], /^Unsupported shell "tcsh" \(expected bash, zsh or fish\)\.\n$/],
  [["__proto__"], /^Unsupported shell "__proto__"/],
] as const)("completion rejects the arguments %j", async ([args, text]) => {
  const { code, stdout } = await runCompletion(args);
  expect(code).toBe(1);
  expect(stdout).toMatch(text);
});

test("completion -h explains how to enable completion in each shell", async () => {
  const { stdout } = await runCompletion(["-h"]);
  for (const line of [
    "source <(gossipd completion bash)",
    "source <(gossipd completion zsh)",
    "gossipd completion fish | source",
  ]) {
    expect(stdout).toContain(line);
  }
});
