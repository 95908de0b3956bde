import { chmodSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { parseArguments } from "../../../../src/cli/argv.ts";
import {
  flattenCommandTree,
  loadCommandTree,
} from "../../../../src/cli/completion/command-tree.ts";
import { findArgumentHints } from "../../../../src/cli/hints/argument-hints.ts";
import { commandRegistry } from "../../../../src/cli/registry.ts";
import { runAtTerminal, runCliCommand } from "../../../support/cli/run-command.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const commands = flattenCommandTree(await loadCommandTree(commandRegistry)).map(
  ({ command }) => command,
);

function formatHints(name: string, ...positionals: readonly string[]): string {
  const command = commands.find((candidate) => candidate.name === name);
  const { hints } = findArgumentHints(command, parseArguments(command, ["--", ...positionals]));
  return hints.map((hint) => `${hint}\n`).join("");
}

const listWarnings = (text: string): readonly string[] => text.match(/^Warning: .*/gm) ?? [];

/** Returns the flags that each command suggests for `path`, for the commands that warn about it. */
function listSuggestedFlags(path: string): Record<string, string> {
  return Object.fromEntries(
    commands.flatMap((command) => {
      const flags = /is not read without a flag.*/
        .exec(formatHints(command.name, path))?.[0]
        .match(/-[a-z-]+/g);
      return flags === undefined ? [] : [[command.name, flags.join(" ")]];
    }),
  );
}

describe("an existing path as an argument", () => {
  test("names the flags that read a file, in each command that ignores it", () => {
    expect(listSuggestedFlags(join(tempDir({ "a.json": "{}" }), "a.json"))).toEqual({
      agent: "-config-file -lb",
      "config check": "-config-file -lb",
      "config show": "-config-file -lb",
      doctor: "-config-file -lb -proxy-config -keepalived",
      "lb apply": "-lb",
      "lb diff": "-lb",
      "lb render": "-lb",
      "lb status": "-lb",
      "lb watch": "-lb",
      members: "-template",
    });
  });

  test("names the flags that read a directory", () => {
    expect(listSuggestedFlags(tempDir())).toEqual({
      agent: "-config-dir",
      "config check": "-config-dir",
      "config show": "-config-dir",
      doctor: "-config-dir -proxy-config",
    });
  });

  test("names -event-handler for an executable file", () => {
    const script = join(tempDir({ "join.sh": "" }), "join.sh");
    chmodSync(script, 0o755);
    expect(listSuggestedFlags(script).agent).toContain("-event-handler");
  });

  test("names no flag for a path that does not exist", () => {
    expect(listSuggestedFlags(join(tempDir(), "a.json"))).toEqual({});
  });

  const pathHint = expect.stringContaining("is not read without a flag; use -config-file FILE for");
  const generalWarning = expect.stringContaining(
    'ignored; to start an application, use "gossipd run"',
  );

  test.for([
    ["without a terminal", runCliCommand],
    ["at a terminal", runAtTerminal],
  ] as const)("config check gives one warning %s, and exits with 0", async ([, run]) => {
    const file = join(tempDir({ "a.json": "{" }), "a.json");
    const result = await run(
      await TestRpcServer.start(),
      "config",
      "check",
      "-bind=127.0.0.1",
      file,
    );
    expect(result).toMatchObject({ code: 0, stderr: "" });
    expect(listWarnings(result.stdout)).toEqual([pathHint]);
    expect(result.stdout).toContain("See the warnings above.");
  });

  test("config check still warns about an argument that no hint explains", async () => {
    const args = ["config", "check", "-bind=127.0.0.1", "/dev/null", "10.0.0.2"];
    const { stdout } = await runCliCommand(await TestRpcServer.start(), ...args);
    expect(listWarnings(stdout)).toEqual([pathHint, generalWarning]);
  });

  test("config show replaces the general warning only at a terminal", async () => {
    const agent = await TestRpcServer.start();
    const args = ["config", "show", "-bind=127.0.0.1", "/dev/null"];
    expect(listWarnings((await runCliCommand(agent, ...args)).stderr)).toEqual([generalWarning]);
    expect(listWarnings((await runAtTerminal(agent, ...args)).stderr)).toEqual([pathHint]);
  });

  test.for([
    ["without a terminal", runCliCommand, generalWarning],
    ["at a terminal", runAtTerminal, pathHint],
  ] as const)("an agent with JSON logs gives one warning in JSON %s", async ([, run, warning]) => {
    const args = ["agent", "-log-format=json", "-bind=127.0.0.1:0", "-profile=moon", "/dev/null"];
    const { stderr, stdout } = await run(await TestRpcServer.start(), ...args);
    const records = `${stdout}${stderr}`
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    expect(records.filter(({ level }) => level === "warn").map(({ msg }) => msg)).toEqual([
      warning,
    ]);
  });
});

describe("a pasted dash", () => {
  const warning = (pasted: string, typed: string): string =>
    `Warning: "${pasted}" contains a typographic dash instead of a hyphen; retype it as "${typed}".\n`;

  test.for([..."\u2010\u2011\u2012\u2013\u2014\u2015\u2212\ufe58\ufe63\uff0d\u00ad"])(
    "config check recognizes %j, and does not show the flag's value",
    async (dash) => {
      const args = ["config", "check", "-bind=127.0.0.1", `${dash}rpc${dash}auth=secret`];
      const { code, stdout, stderr } = await runCliCommand(await TestRpcServer.start(), ...args);
      expect(code).toBe(0);
      expect(listWarnings(stdout + stderr)).toEqual([
        expect.stringMatching(/typographic dash .* retype it as "-rpc-auth"\.$/),
      ]);
      expect(stdout + stderr).not.toContain("secret");
    },
  );

  test.for([
    ["members –format json", warning("–format", "-format")],
    ["members ––template /dev/null", warning("––template", "--template")],
    ["drain –timeout 1m", warning("–timeout", "-timeout")],
    ["event deploy –coalesce=false", warning("–coalesce", "-coalesce")],
    ["event deploy 1–2", ""],
    ["members -name –a", ""],
  ])("%s prints %j at a terminal, and no warning elsewhere", async ([line, stderr]) => {
    const agent = await TestRpcServer.start();
    const piped = await runCliCommand(agent, ...line.split(" "));
    expect(piped.stderr).toBe("");
    expect(await runAtTerminal(agent, ...line.split(" "))).toEqual({ ...piped, stderr });
  });

  test.for([
    ["–version", 127, warning("–version", "-version")],
    ["force‑leave a", 127, warning("force‑leave", "force-leave")],
    ["members -rpc‑addr=a:1", 1, warning("-rpc‑addr", "-rpc-addr")],
    ["members -–detailed", 1, warning("-–detailed", "--detailed")],
  ] as const)("explains the unknown name in %s only at a terminal", async ([line, code, text]) => {
    const agent = await TestRpcServer.start();
    const piped = await runCliCommand(agent, ...line.split(" "));
    const shown = await runAtTerminal(agent, ...line.split(" "));
    expect(shown).toMatchObject({ code, stderr: expect.stringContaining(text) });
    expect(piped).toEqual({ ...shown, stderr: shown.stderr.replace(text, "") });
  });

  test.for([
    [["–node", "web1", "--", "app"], warning("–node", "-node")],
    [["—", "app"], warning("—", "--")],
    [["app", "–verbose"], ""],
  ] as const)("run checks only the application's name in %j", ([positionals, expected]) => {
    expect(formatHints("run", ...positionals)).toBe(expected);
  });

  test.for(["—", "— done"])("accepts %j as an event's payload", (payload) => {
    expect(formatHints("event", "deploy", payload)).toBe("");
  });
});

describe("the value of a mistyped flag", () => {
  test.for([
    "tags -set a=1 –rpc-auth secret",
    "tags -set a=1 –rpc-auth\u00a0secret",
    "tags -set a=1 –RPC_AUTH secret",
    "tags -set a=1 rpc-auth secret",
    "tags -set a=1 rpc‑auth=secret",
    "tags -set a=1 extra -rpc-auht secret",
    "tags -delete -rpc-auth secret",
    "members web1 -rpc-auht=secret",
    "members -- -rpc-auth secret",
    "config check -bind=127.0.0.1 /dev/null -rpc-auht secret",
    "config check -bind=127.0.0.1 –rpc-auth secret",
  ])("is not repeated for %s", async (line) => {
    const { stderr, stdout } = await runAtTerminal(await TestRpcServer.start(), ...line.split(" "));
    expect(stdout + stderr).not.toContain("secret");
  });

  test("is not repeated if it is an existing path", () => {
    expect(formatHints("doctor", "extra", "-tags-fiel", "/dev/null")).toBe("");
  });
});
