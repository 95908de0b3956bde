import { stripVTControlCharacters } from "node:util";
import { describe, expect, test } from "vitest";
import { renderTable } from "../../../src/cli/live/table.ts";
import { parseKeyPresses } from "../../../src/cli/live/tty-screen.ts";
import { supportsColours } from "../../../src/cli/standard-output.ts";
import { missingPty, Pty } from "../../support/cli/pty.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

test.for([
  [true, {}, true],
  [false, {}, false],
  [undefined, {}, false],
  [true, { NO_COLOR: "1" }, false],
  [true, { NO_COLOR: "" }, true],
  [true, { TERM: "dumb" }, false],
] as const)("supportsColours(%s, %j) returns %s", ([isTerminal, env, colours]) => {
  expect(supportsColours(isTerminal, env)).toBe(colours);
});

test.for([
  ["q", ["q"]],
  ["\u001b[A\u001b[B", ["up", "down"]],
  ["\u001bOA", ["up"]],
  ["\u001b[5~\u001b[6~", ["page up", "page down"]],
  ["\u001b", ["escape"]],
  ["\u0003", ["ctrl-c"]],
  ["ab\u001b[Hc", ["a", "b", "home", "c"]],
  ["\u001b[1;5C\u001b[200~", []],
  ["é\u0000", ["é"]],
] as const)("parseKeyPresses parses %j as %j", ([text, keys]) => {
  expect(parseKeyPresses(text)).toEqual(keys);
});

test("renderTable truncates lines to the terminal width", () => {
  const columns = [{ title: "NAME" }, { title: "N", alignRight: true }, { title: "TAGS" }];
  const rows = [[{ text: "web" }, { text: "10" }, { text: "role=web" }]];
  const lines = (width: number) => renderTable(columns, rows, width, (text) => text);
  expect(lines(80)).toEqual(["NAME   N  TAGS", "web   10  role=web"]);
  expect(lines(13)).toEqual(["NAME   N  TA…", "web   10  ro…"]);
  expect(lines(7)).toEqual(["NAME  …", "web   …"]);
  expect(lines(3)).toEqual(["NA…", "we…"]);
});

describe.skipIf(missingPty())("live views on a pseudo-terminal", () => {
  const enter = "\u001b[?1049h";
  const leave = "\u001b[?1049l";

  async function startOnPty(args: readonly string[], env: Record<string, string> = {}) {
    const fakeAgent = await TestRpcServer.start();
    fakeAgent.api.topics = undefined;
    fakeAgent.api.statsSections = new Map([["agent", new Map([["name", "n10"]])]]);
    fakeAgent.api.memberList = Array.from({ length: 40 }, (_, index) =>
      createMember(`n${10 + index}`, { status: index === 1 ? "failed" : "alive" }),
    );
    const size = { columns: 60, rows: 12 };
    const address = { SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` };
    return { bench: fakeAgent, pty: await Pty.start(args, { ...address, ...env }, size) };
  }

  /** Returns the lines of the latest frame. */
  function getFrame({ output }: Pty): string[] {
    const last = output.split("\u001b[H").findLast((part) => part.includes("\u001b[J")) ?? "";
    const lines = stripVTControlCharacters(last.split("\u001b[J")[0] ?? "").split("\r\n");
    return lines.map((line) => line.trimEnd());
  }

  test.for([
    ["top -interval=1h", "q"],
    ["top", "\u0003"],
    ["members -watch", "q"],
  ] as const)(
    "%s draws its view, redraws on resize and restores the terminal after the key %j",
    async ([commandLine, key]) => {
      const { pty } = await startOnPty(commandLine.split(" "));
      await eventually("the first frame", () => pty.output.includes("\u001b[J"), {
        last: () => pty.output,
      });
      expect(pty.output.split(enter)).toHaveLength(2);
      expect(getFrame(pty)).toHaveLength(12);
      expect(pty.output).toContain("\u001b[31mfailed");
      pty.resize(40, 8);
      await eventually("the view to shrink", () => getFrame(pty).length === 8, {
        last: () => getFrame(pty),
      });
      expect(Math.max(...getFrame(pty).map((line) => line.length))).toBeLessThanOrEqual(40);
      pty.press("\u001b[F");
      await eventually("the view to scroll", () =>
        getFrame(pty).some((line) => line.startsWith("n49 ")),
      );
      pty.press(key);
      expect(await pty.waitForExit()).toEqual({ code: 0, restored: true });
      expect(pty.output.split(leave)).toHaveLength(2);
      expect(pty.output.lastIndexOf(leave)).toBeGreaterThan(pty.output.lastIndexOf("\u001b[H"));
    },
  );

  test("top restores the terminal on SIGTERM", async () => {
    const { pty } = await startOnPty(["top"]);
    await eventually("the first frame", () => pty.output.includes("\u001b[J"));
    pty.signal("SIGTERM");
    expect(await pty.waitForExit()).toEqual({ code: 143, restored: true });
    expect(pty.output.split(leave)).toHaveLength(2);
  });

  test("top uses no colours when NO_COLOR is set", async () => {
    const { pty } = await startOnPty(["top"], { NO_COLOR: "1" });
    await eventually("the first frame", () => pty.output.includes("\u001b[J"));
    expect(pty.output).toContain("failed");
    expect(pty.output).not.toContain("\u001b[31m");
    expect(pty.output).not.toContain("\u001b[1m");
    pty.press("q");
    expect((await pty.waitForExit()).code).toBe(0);
  });

  test("top prints once without escape sequences when TERM is dumb", async () => {
    const { pty } = await startOnPty(["top"], { TERM: "dumb" });
    expect(await pty.waitForExit()).toEqual({ code: 0, restored: true });
    expect(pty.output).toContain("n49");
    expect(pty.output).not.toContain("\u001b");
  });

  test("members prints the same output on a TTY as in a pipe", async () => {
    const { pty } = await startOnPty(["members"]);
    await pty.waitForExit();
    const rows = pty.output.split("\r\n");
    expect(rows[0]).toBe("n10  127.0.0.1:7946  alive   ");
    expect(rows).toHaveLength(41);
    expect(pty.output).not.toContain("\u001b");
  });
});
