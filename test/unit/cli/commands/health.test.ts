import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import type { LocalAgentInfo } from "../../../../src/observe/member-info.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { failureResult, runCliCommand, successResult } from "../../../support/cli/run-command.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

type SelfOverrides = Partial<Pick<LocalAgentInfo, "joined" | "isolated" | "addressConflicts">> & {
  readonly alive?: number;
};

/** Starts a fake agent named `web` with the given `state` tag and self status. */
async function startFakeAgent(
  state: string,
  { alive = 3, isolated = false, joined = true, ...rest }: SelfOverrides = {},
) {
  const fakeAgent = await TestRpcServer.start();
  const members = { alive, leaving: 0, left: 0, failed: 0, suspected: 0 };
  fakeAgent.api.topics = new Map([["self", { joined, isolated, members, ...rest }]]);
  fakeAgent.api.statsSections = createStats(state, "v24.0.0");
  return fakeAgent;
}

function createStats(state: string, version: string) {
  return new Map([
    ["agent", new Map([["name", "web"]])],
    ["runtime", new Map([["version", version]])],
    ["tags", new Map(state === "" ? [] : [["state", state]])],
  ]);
}

test.for([
  ["", {}, "3 members alive"],
  ["", { alive: 1 }, "1 member alive"],
  ["ready", {}, "3 members alive, state ready"],
  ["draining", {}, "3 members alive, state draining"],
  ["maint", {}, "3 members alive, state maint"],
  [
    "",
    { addressConflicts: ["web2"] },
    "3 members alive, but web2 advertises this agent's address and is unreachable (run gossipd doctor)",
  ],
  ["", { isolated: true }, "3 members alive, but no peer is reachable"],
] as const)(
  "health passes for the state '%s' with the status overrides %j",
  async ([state, overrides, detail]) => {
    const fakeAgent = await startFakeAgent(state, overrides);
    expect(await runCliCommand(fakeAgent, "health")).toEqual(
      successResult(`web is healthy: ${detail}\n`),
    );
  },
);

test.for([
  ["starting", {}, "the application is not passing its readiness checks (state starting)"],
  ["", { joined: false }, "not joined to the cluster"],
  ["starting", { joined: false }, "not joined to the cluster"],
] as const)(
  "health fails for the state '%s' with the status overrides %j",
  async ([state, overrides, detail]) => {
    const fakeAgent = await startFakeAgent(state, overrides);
    expect(await runCliCommand(fakeAgent, "health")).toEqual(
      failureResult(`web is unhealthy: ${detail}\n`),
    );
  },
);

test.for(["draining", "maint"])("health -ready fails for the state %s", async (state) => {
  const result = await runCliCommand(await startFakeAgent(state), "health", "-ready");
  expect(result).toEqual(failureResult(`web is not ready: its state is ${state}\n`));
});

test("health -ready passes when the state tag is ready or absent", async () => {
  expect((await runCliCommand(await startFakeAgent("ready"), "health", "-ready")).code).toBe(0);
  expect((await runCliCommand(await startFakeAgent(""), "health", "-ready")).code).toBe(0);
});

test("health passes for a responsive Serf agent unless its state is starting", async () => {
  const fakeAgent = await startFakeAgent("");
  fakeAgent.api.statsSections = createStats("", "go1.21");
  expect(await runCliCommand(fakeAgent, "health")).toEqual(
    successResult("web is healthy: responding to RPC\n"),
  );
  fakeAgent.api.statsSections = createStats("starting", "go1.21");
  expect((await runCliCommand(fakeAgent, "health")).code).toBe(1);
});

test("health escapes control characters in the state tag", async () => {
  const result = await runCliCommand(await startFakeAgent("a\nb\u001b[2J"), "health");
  expect(result).toEqual(successResult("web is healthy: 3 members alive, state a\\nb\\x1b[2J\n"));
});

test("health prints one line and exits with 1 when no agent is running", async () => {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: "127.0.0.1:1" });
  expect(await runCommandLine(["health"], terminal)).toBe(1);
  expect(terminal.stdout).toMatch(/^Error connecting to Serf agent: dial tcp .*refused\n$/);
});

test("health gives up on an unresponsive agent after -timeout", async () => {
  const sockets: Socket[] = [];
  const server = createServer((socket) => void sockets.push(socket.resume()));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const { port } = server.address() as { port: number };
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `127.0.0.1:${port}` });
  expect(await runCommandLine(["health", "-timeout=200ms"], terminal)).toBe(1);
  expect(terminal.stdout).toBe(
    "Error connecting to Serf agent: no response from the agent within 200ms\n",
  );
});

test("health accepts a -timeout above Node's maximum timer delay", async () => {
  const warn = vi.spyOn(process, "emitWarning");
  onTestFinished(() => warn.mockRestore());
  expect((await runCliCommand(await startFakeAgent(""), "health", "-timeout=1000h")).code).toBe(0);
  expect(warn).not.toHaveBeenCalled();
});

test("health rejects a node name argument", async () => {
  const result = await runCliCommand(await startFakeAgent(""), "health", "web");
  expect(result.code).toBe(1);
  expect(result.stdout.split("\n")[0]).toBe(
    "The health command takes no arguments. Use -rpc-addr to check another agent.",
  );
});
