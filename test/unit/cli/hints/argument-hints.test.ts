import { chmodSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  flattenCommandTree,
  loadCommandTree,
} from "../../../../src/cli/completion/command-tree.js";
import { formatArgumentWarnings } from "../../../../src/cli/hints/argument-hints.js";
import { commandRegistry } from "../../../../src/cli/registry.js";
import { runAtTerminal, runCliCommand } from "../../../support/cli/run-command.js";
import { TestRpcServer } from "../../../support/rpc/test-server.js";
import { tempDir } from "../../../support/temp-dir.js";

const commands = flattenCommandTree(await loadCommandTree(commandRegistry)).map(
  ({ command }) => command,
);

/** Returns the flags that each command suggests for `path`, for the commands that warn about it. */
function listSuggestedFlags(path: string): Record<string, string> {
  return Object.fromEntries(
    commands.flatMap((command) => {
      const flags = formatArgumentWarnings(command, [path]).match(/(?<= )-[a-z-]+/g);
      return flags === null ? [] : [[command.name, flags.join(" ")]];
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

  test("config check warns without a terminal, and still exits with 0", async () => {
    const file = join(tempDir({ "a.json": "{" }), "a.json");
    const agent = await TestRpcServer.start();
    expect(await runCliCommand(agent, "config", "check", "-bind=127.0.0.1", file)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("is not read without a flag; use -config-file FILE for"),
    });
  });
});

describe("a pasted dash", () => {
  const warning = (pasted: string, typed: string): string =>
    `Warning: "${pasted}" contains a typographic dash instead of a hyphen; retype it as "${typed}".\n`;

  test.for([..."\u2010\u2011\u2012\u2013\u2014\u2015\u2212\ufe58\ufe63\uff0d\u00ad"])(
    "config check recognizes %j, and does not show the flag's value",
    async (dash) => {
      const args = ["config", "check", "-bind=127.0.0.1", `${dash}rpc${dash}auth=secret`];
      const { code, stderr } = await runCliCommand(await TestRpcServer.start(), ...args);
      expect(code).toBe(0);
      expect(stderr).toMatch(/^Warning: .* typographic dash .* retype it as "-rpc-auth"\.\n$/);
      expect(stderr).not.toContain("secret");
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
  ] as const)("explains the unknown name in %s", async ([line, code, text]) => {
    expect(await runCliCommand(await TestRpcServer.start(), ...line.split(" "))).toMatchObject({
      code,
      stderr: expect.stringContaining(text),
    });
  });

  test.for([
    [["–node", "web1", "--", "app"], warning("–node", "-node")],
    [["—", "app"], warning("—", "--")],
    [["app", "–verbose"], ""],
  ] as const)("run checks only the application's name in %j", ([positionals, expected]) => {
    const run = commands.find(({ name }) => name === "run");
    expect(formatArgumentWarnings(run, positionals)).toBe(expected);
  });

  test("accepts a lone dash as an event's payload", () => {
    const event = commands.find(({ name }) => name === "event");
    expect(formatArgumentWarnings(event, ["deploy", "—"])).toBe("");
  });
});
