import { stripVTControlCharacters } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { diffMemberLists } from "../../../../src/cli/members/changes.ts";
import { FakeScreen, FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { startCommand } from "../../../support/cli/run-command.ts";
import { freshIp } from "../../../support/harness/loopback.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const web = createMember("web", { tags: { role: "web", zone: "1" } });

test.for([
  [web, "web: alive -> failed", { ...web, status: "failed" }],
  [
    web,
    "web: 127.0.0.1:7946 -> 127.0.0.1:8000",
    { ...web, address: { ...web.address, port: 8000 } },
  ],
  [
    web,
    "web: tag role=web -> db, tag x=y added, tag zone=1 removed",
    createMember("web", { tags: { role: "db", x: "y" } }),
  ],
  [undefined, "web: new, alive at 127.0.0.1:7946", web],
  [web, "web: removed from the list, was alive", undefined],
  [web, "", web],
] as const)("diffMemberLists reports $1", ([before, expected, after]) => {
  const toList = (entry: typeof before) => (entry === undefined ? [] : [entry]);
  const changes = diffMemberLists(toList(before), toList(after));
  expect(changes.map((change) => `${change.member.name}: ${change.description}`).join()).toBe(
    expected,
  );
});

function emitMemberEvent(fakeAgent: TestRpcServer): void {
  fakeAgent.api.emit({ kind: "member", event: "member-update", members: [] });
}

test("members -watch prints the list and then one line per change when piped", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = [web];
  const { terminal, result } = startCommand(fakeAgent, "members", "-watch");
  await eventually("the list", () => terminal.stdout.includes("web  127.0.0.1:7946  alive"));
  fakeAgent.api.memberList = [{ ...web, status: "failed" }, createMember("new\u001b[2J")];
  emitMemberEvent(fakeAgent);
  await eventually("the changes", () => terminal.stdout.includes("failed"));
  terminal.interrupt();
  const { code, stdout } = await result;
  expect(
    stdout
      .replace(/^\d\d:\d\d:\d\d\.\d{3}/gm, "TIME")
      .split("\n")
      .slice(1),
  ).toEqual(["TIME  new\\x1b[2J  new, alive at 127.0.0.1:7946", "TIME  web  alive -> failed", ""]);
  expect(code).toBe(0);
});

test("members -watch -format=json prints one line per member and per change", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = [web];
  const { terminal, result } = startCommand(fakeAgent, "members", "-watch", "-format=json");
  await eventually("the list", () => terminal.stdout.endsWith("\n"));
  fakeAgent.api.memberList = [];
  emitMemberEvent(fakeAgent);
  await eventually("the change", () => terminal.stdout.split("\n").length > 2);
  terminal.interrupt();
  const lines = (await result).stdout.trim().split("\n");
  expect(lines.map((line) => JSON.parse(line) as object)).toMatchObject([
    { change: "known", member: { name: "web", tags: { role: "web" } } },
    { change: "gone", member: { name: "web" } },
  ]);
});

test("members -watch exits with 1 when no agent is running", async () => {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: "127.0.0.1:1" });
  expect(await runCommandLine(["members", "-watch"], terminal)).toBe(1);
  expect(terminal.stdout).toMatch(/^Error connecting to Serf agent: .*connection refused\n$/);
});

test("members -watch reconnects to a restarted agent and prints the changes", async () => {
  const fakeAgent = await TestRpcServer.start({ host: freshIp() });
  fakeAgent.api.memberList = [web];
  const { terminal, result } = startCommand(fakeAgent, "members", "-watch");
  await eventually("the list", () => terminal.stdout.includes("alive"));
  await fakeAgent.server.close();
  await eventually("the message on stderr", () => terminal.stderr.includes("reconnecting\n"));
  const restarted = new TestRpcServer({});
  onTestFinished(() => restarted.server.close());
  restarted.api.memberList = [{ ...web, status: "left" }];
  await restarted.server.listen(fakeAgent.host, fakeAgent.port);
  await eventually("the change", () => terminal.stdout.includes("alive -> left"));
  terminal.interrupt();
  expect((await result).code).toBe(0);
});

test.for([
  ["-watch", "-format=csv"],
  ["-agree", "-format=env"],
  ["-agree", "-watch"],
])("members rejects %s together with %s", async (flags) => {
  const fakeAgent = await TestRpcServer.start();
  const { result } = startCommand(fakeAgent, "members", ...flags);
  expect(await result).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(
      /^-\w+ .*(requires -format text or json|cannot be used together)/,
    ),
  });
});

/** Starts `members -watch` on a fake screen. */
function startWatch(fakeAgent: TestRpcServer, columns: number, rows: number) {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` });
  const screen = new FakeScreen();
  terminal.display = screen;
  terminal.useColours = true;
  Object.assign(screen, { columns, rows });
  const exitCode = runCommandLine(["members", "-watch"], terminal);
  /** Returns the lines of the latest frame, without colours. */
  const getFrame = (): string[] => {
    const last = terminal.stdout.split("\u001b[H").at(-1) ?? "";
    const lines = stripVTControlCharacters(last.split("\u001b[J")[0] ?? "").split("\r\n");
    return lines.map((line) => line.trimEnd());
  };
  return { terminal, screen, exitCode, getFrame };
}

test("members -watch redraws in place on a TTY, highlights changes and exits on q", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = [web, createMember("db")];
  const { exitCode, screen, getFrame, terminal } = startWatch(fakeAgent, 80, 6);
  await eventually("the first frame", () => screen.listener !== undefined);
  expect(getFrame()).toEqual([
    "2 members: 2 alive",
    "NAME  ADDRESS         STATUS  CHANGED  TAGS",
    "db    127.0.0.1:7946  alive",
    "web   127.0.0.1:7946  alive            role=web,zone=1",
    "",
    "q: quit  arrows: scroll",
  ]);
  fakeAgent.api.memberList = [{ ...web, status: "failed" }, createMember("db")];
  emitMemberEvent(fakeAgent);
  await eventually("a redraw", () => getFrame()[0] === "2 members: 1 alive, 1 failed");
  expect(getFrame()[2]).toBe("web   127.0.0.1:7946  failed  alive -> failed  role=web,zone=1");
  expect(terminal.stdout).toContain("\u001b[31mfailed");
  screen.listener?.onKey("q");
  expect(await exitCode).toBe(0);
  expect(screen.listener).toBeUndefined();
  expect(terminal.stdout.split("\u001b[J").at(-1)).toBe(
    "db   127.0.0.1:7946  alive   \nweb  127.0.0.1:7946  failed  role=web,zone=1\n",
  );
});

test("members -watch scrolls a long list and adapts to a resize", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = Array.from({ length: 30 }, (_, index) =>
    createMember(`n${10 + index}`),
  );
  const { exitCode, screen, getFrame } = startWatch(fakeAgent, 80, 10);
  await eventually("the first frame", () => screen.listener !== undefined);
  const names = () =>
    getFrame()
      .slice(2, -1)
      .map((line) => line.split(" ")[0]);
  expect(names()).toEqual(["n10", "n11", "n12", "n13", "n14", "n15", "n16"]);
  screen.listener?.onKey("down");
  expect(names()[0]).toBe("n11");
  screen.listener?.onKey("end");
  expect(names().at(-1)).toBe("n39");
  expect(getFrame().at(-1)).toContain("(24-30 of 30)");
  Object.assign(screen, { rows: 5, columns: 20 });
  screen.listener?.onResize();
  expect(getFrame()).toHaveLength(5);
  expect(Math.max(...getFrame().map((line) => line.length))).toBeLessThanOrEqual(20);
  screen.listener?.onKey("ctrl-c");
  expect(await exitCode).toBe(0);
});
