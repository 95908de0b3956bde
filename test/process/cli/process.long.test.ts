import { spawn } from "node:child_process";
import { once } from "node:events";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { runCli } from "../../support/agent/agents.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** Each client command, with the prefix of its error message when authentication is required. */
const clientCommands: readonly { args: string[]; error: string }[] = [
  { args: ["join", "127.0.0.1:1"], error: "Error joining the cluster" },
  { args: ["leave"], error: "Error leaving" },
  { args: ["force-leave", "x"], error: "Error force leaving" },
  { args: ["members"], error: "Error retrieving members" },
  { args: ["tags", "-set", "a=b"], error: "Error setting tags" },
  { args: ["info"], error: "Error querying agent" },
  { args: ["monitor"], error: "Error starting stream" },
  { args: ["event", "x"], error: "Error sending event" },
  { args: ["query", "x"], error: "Error sending query" },
  {
    args: ["keys", "-list"],
    error: "==> Asking all members for installed keys...\n\nFailed to gather member keys",
  },
  { args: ["reachability"], error: "Error getting members" },
  { args: ["rtt", "x"], error: "Error querying agent" },
];

const names = [
  ...clientCommands.map(({ args }) => args[0] as string),
  "agent",
  "keygen",
  "version",
  "wait",
];

test.for(names)("%s -h prints its help to stdout", async (name) => {
  const { code, stdout, stderr } = await runCli("gossipd", [name, "-h"]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  expect(stdout).toMatch(new RegExp(`^Usage: gossipd ${name}[ \\n]`));
});

test.for(names)("%s rejects an unknown flag", async (name) => {
  const { code, stdout, stderr } = await runCli("gossipd", [name, "-no-such-flag"]);
  expect({ code, stderr }).toEqual({
    code: 1,
    stderr: "flag provided but not defined: -no-such-flag\n",
  });
  expect(stdout).toMatch(new RegExp(`^Usage: gossipd ${name}[ \\n]`));
});

test("wait exits with 1 on an invalid pattern and prints only the error", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.members = () => {
    throw new OperatorError("Failed to compile regex for name: x");
  };
  const result = await runCli("gossipd", ["wait", "-name=(", "-timeout=1s"], {
    env: { SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` },
  });
  expect(result).toMatchObject({
    code: 1,
    stdout: "Error retrieving members: Failed to compile regex for name: x\n",
  });
});

test.for(clientCommands)("$args.0 reports that no agent is running", async ({ args }) => {
  const result = await runCli("gossipd", args, { env: { SERF_RPC_ADDR: "127.0.0.1:1" } });
  expect(result).toEqual({
    code: 1,
    stdout: "Error connecting to Serf agent: dial tcp 127.0.0.1:1: connect: connection refused\n",
    stderr: expect.stringMatching(/^No agent is listening on 127\.0\.0\.1:1\./),
  });
});

test.for(clientCommands)(
  "$args.0 reports a missing or invalid auth token",
  async ({ args, error }) => {
    const fakeAgent = await TestRpcServer.start({ authKey: "secret" });
    const env = { SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` };
    expect(await runCli("gossipd", args, { env })).toEqual({
      code: 1,
      stdout: `${error}: Authentication required\n`,
      stderr: "",
    });
    expect(await runCli("gossipd", args, { env: { ...env, SERF_RPC_AUTH: "wrong" } })).toEqual({
      code: 1,
      stdout: "Error connecting to Serf agent: Invalid authentication token\n",
      stderr: "",
    });
  },
);

test("members connects with SERF_RPC_ADDR and SERF_RPC_AUTH and prints the list", async () => {
  const fakeAgent = await TestRpcServer.start({ authKey: "secret" });
  fakeAgent.api.memberList = [createMember("a", { tags: { role: "web" } })];
  const env = { SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}`, SERF_RPC_AUTH: "secret" };
  expect(await runCli("gossipd", ["members"], { env })).toEqual({
    code: 0,
    stdout: "a  127.0.0.1:7946  alive  role=web\n",
    stderr: "",
  });
});

test("monitor exits with 0 on SIGINT", async () => {
  const fakeAgent = await TestRpcServer.start();
  const address = `-rpc-addr=127.0.0.1:${fakeAgent.port}`;
  const child = spawn(process.execPath, [gossipdBin, "monitor", address], { stdio: "ignore" });
  onTestFinished(() => void child.kill("SIGKILL"));
  await eventually("the monitor to follow", () => fakeAgent.api.subscriptions === 2);
  child.kill("SIGINT");
  expect(await once(child, "exit")).toEqual([0, null]);
});

test("query exits with 1 on SIGINT", async () => {
  const fakeAgent = await TestRpcServer.start();
  const address = `-rpc-addr=127.0.0.1:${fakeAgent.port}`;
  const child = spawn(process.execPath, [gossipdBin, "query", address, "x"], { stdio: "ignore" });
  onTestFinished(() => void child.kill("SIGKILL"));
  await eventually("the query to run", () => fakeAgent.api.runningQueries.length === 1);
  child.kill("SIGINT");
  expect(await once(child, "exit")).toEqual([1, null]);
});

test("exits without a stack trace when stdout is closed early", async () => {
  const fakeAgent = await TestRpcServer.start();
  const tags = { long: "x".repeat(400) };
  fakeAgent.api.memberList = Array.from({ length: 5_000 }, (_, index) =>
    createMember(`m${index}`, { tags }),
  );
  const child = spawn(process.execPath, [gossipdBin, "members"], {
    env: { ...process.env, SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` },
    stdio: ["ignore", "pipe", "pipe"],
  });
  let errors = "";
  child.stderr.on("data", (chunk: Buffer) => {
    errors += chunk.toString();
  });
  child.stdout.once("data", () => child.stdout.destroy());
  const [code] = (await once(child, "close")) as [number | null];
  expect({ code, errors }).toEqual({ code: 1, errors: "" });
});

test("uses the name serf in help when invoked through a serf symlink", async () => {
  const directory = tempDir();
  const link = join(directory, "serf");
  symlinkSync(gossipdBin, link);
  const child = spawn(process.execPath, [link, "members", "-h"], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  let text = "";
  child.stdout.on("data", (chunk: Buffer) => {
    text += chunk.toString();
  });
  await once(child, "close");
  expect(text).toMatch(/^Usage: serf members /);
});
