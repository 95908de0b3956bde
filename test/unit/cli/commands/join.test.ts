import { afterEach, expect, test, vi } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { RpcClient } from "../../../../src/rpc/client.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";
import { closedPort } from "../../../support/system/ports.ts";

afterEach(() => vi.restoreAllMocks());

/** Runs a command against an agent that refuses the first connections, each of which takes 2.5 s. */
async function runBesideStartingAgent(args, { refusals, stderrColumns, authKey = "" }) {
  const { port } = await TestRpcServer.start({ authKey });
  const { connect } = RpcClient;
  let attempts = 0;
  vi.spyOn(process, "uptime").mockImplementation(() => attempts * 2.5);
  vi.spyOn(RpcClient, "connect").mockImplementation((target) =>
    connect({ ...target, port: ++attempts > refusals ? port : closedPort }),
  );
  const terminal = new FakeTerminal();
  terminal.stderrColumns = stderrColumns;
  const code = await runCommandLine(args, terminal);
  return { code, attempts, stdout: terminal.stdout };
}

test("join waits for an agent that is starting", async () => {
  const result = await runBesideStartingAgent(["join", "seed"], { refusals: 3 });
  expect(result).toMatchObject({ code: 0, attempts: 4 });
});

test("join fails with Serf's error after ten seconds", async () => {
  expect(await runBesideStartingAgent(["join", "seed"], { refusals: 9 })).toEqual({
    code: 1,
    attempts: 4,
    stdout: `Error connecting to Serf agent: dial tcp 127.0.0.1:${closedPort}: connect: connection refused\n`,
  });
});

test.for([
  ["join at a terminal", ["join", "seed"], { refusals: 1, stderrColumns: 80 }],
  ["join with a wrong token", ["join", "-rpc-auth=x", "seed"], { refusals: 0, authKey: "secret" }],
  ["leave", ["leave"], { refusals: 1 }],
])("%s does not retry", async ([, args, options]) => {
  expect(await runBesideStartingAgent(args, options)).toMatchObject({ code: 1, attempts: 1 });
});
