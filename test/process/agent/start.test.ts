import { spawn } from "node:child_process";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import {
  agentTest,
  getOutputLines,
  runAgentToExit,
  waitForOutput,
} from "../../support/agent/agent-fixture.ts";
import { gossipdBin, gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

test("prints the same startup output as Serf, followed by the log", async ({ start }) => {
  const peer = await start();
  const agent = await start([
    "-role=web",
    "-retry-interval=1ms",
    `-join=${peer.gossip}`,
    "-disable-compression",
    "-profile=local",
  ]);
  await waitForOutput(agent, "agent: joined: 1 nodes");
  expect(getOutputLines(agent).slice(0, 21)).toEqual([
    "==> Deprecation warning: 'Role' has been replaced with 'Tags'",
    "==> Warning: 'RetryInterval' is too low. Setting to 1s",
    "==> Starting Gossipd agent...",
    "==> Starting Gossipd agent RPC...",
    "==> Gossipd agent running!",
    "                      Node name: 'a'",
    `                      Bind addr: '${agent.ip}:${gossipPort}'`,
    `    Advertise addr: '${agent.ip}:${gossipPort}'`,
    `                       RPC addr: '${agent.ip}:7373'`,
    "                      Encrypted: false",
    "                       Snapshot: false",
    "                        Profile: local",
    "    Message Compression Enabled: false",
    "==> Joining cluster...(replay: false)",
    "    Join completed. Synced with 1 initial agents",
    "",
    "==> Log data will now stream in as it occurs:",
    "",
    "    TIME [INFO] agent: Gossipd agent starting",
    `    TIME [INFO] serf: EventMemberJoin: a ${agent.ip}`,
    `    TIME [INFO] agent: joining: [${peer.gossip}] replay: false`,
  ]);
});

test("uses the bind port when the advertise address has none", async ({ start }) => {
  const agent = await start(["-advertise=127.9.9.9", "-bind=127.0.0.1:0"]);
  const port = /Bind addr: '127\.0\.0\.1:(\d+)'/.exec(agent.output)?.[1];
  expect(port).not.toBe("0");
  expect(agent.output).toContain(`Advertise addr: '127.9.9.9:${port}'`);
});

test("uses the invoked program name in the startup output", async ({ directory }) => {
  const link = join(directory, "serf");
  symlinkSync(gossipdBin, link);
  const ip = freshIp();
  const child = spawn(process.execPath, [
    link,
    "agent",
    `-bind=${ip}:${gossipPort}`,
    `-rpc-addr=${ip}:7373`,
  ]);
  let output = "";
  child.stdout.on("data", (chunk) => {
    output += chunk;
  });
  await eventually("it runs", () => output.includes("Log data"), {
    interval: 20,
    last: () => output,
  });
  child.kill("SIGKILL");
  expect(output.split("\n").slice(0, 3)).toEqual([
    "==> Starting Serf agent...",
    "==> Starting Serf agent RPC...",
    "==> Serf agent running!",
  ]);
});

test("prints the errors and the log and exits with 1 when the initial join fails", async () => {
  const { code, lines } = await runAgentToExit("-join=127.0.0.77:1", "-join=/x");
  expect(code).toBe(1);
  const at = lines.indexOf("==> Joining cluster...(replay: false)");
  expect(lines.slice(at + 1, at + 6)).toEqual([
    "==> 2 errors occurred:",
    "\t* Failed to resolve /x: empty node name provided",
    "\t* Failed to join 127.0.0.77: dial tcp 127.0.0.77:1: connect: connection refused",
    "",
    "",
  ]);
  expect(lines[at + 6]).toMatch(/\[INFO\] agent: Gossipd agent starting$/);
  expect(lines.join("\n")).toContain("[WARN] serf: Shutdown without a Leave");
});

test("exits with 1 when the retry-join attempts are exhausted", async () => {
  const { code, lines } = await runAgentToExit(
    "-retry-join=127.0.0.77:1",
    "-retry-max=1",
    "-retry-interval=1s",
  );
  expect(code).toBe(1);
  expect(lines.join("\n")).toContain("[WARN] agent: Join failed: Failed to join ");
  expect(lines.join("\n")).toContain("[ERR] agent: maximum retry join attempts made, exiting");
});

test.for(["-join", "-retry-join"])(
  "suggests the gossip port when %s names an RPC port",
  async (flag, { start }) => {
    const { rpc } = await start([]);
    const { lines } = await runAgentToExit(`${flag}=${rpc}`, "-retry-max=1", "-retry-interval=1s");
    expect(lines.join("\n")).toMatch(/Failed to join \S+ EOF \(.*gossip port/);
  },
);

test("reports the address and suggests other ports when the gossip or RPC port is in use", async ({
  start,
}) => {
  const agent = await start();
  const gossip = await runAgentToExit(`-bind=${agent.gossip}`);
  expect(gossip).toMatchObject({ code: 1 });
  expect(gossip.lines.slice(0, 2)).toEqual([
    "==> Starting Gossipd agent...",
    `==> Failed to start the Gossipd agent: Failed to start TCP listener on "${agent.ip}" port ${gossipPort}: ` +
      `listen tcp ${agent.gossip}: bind: address already in use`,
  ]);
  expect(gossip.lines[2]).toMatch(/use different ports, for example: -bind /);
  const rpc = await runAgentToExit(`-rpc-addr=${agent.rpc}`);
  expect(rpc).toMatchObject({ code: 1 });
  expect(rpc.lines.slice(0, 2)).toEqual([
    "==> Starting Gossipd agent...",
    `==> Error starting RPC listener: listen tcp ${agent.rpc}: bind: address already in use`,
  ]);
  expect(rpc.lines[2]).toBe(gossip.lines[2]);
});

test("prints the help and exits with 1 for an unknown flag", async () => {
  const { code, lines } = await runAgentToExit("-bogus");
  expect(code).toBe(1);
  expect(lines[0]).toContain("gossipd agent [options]");
});
