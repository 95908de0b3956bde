import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { expect } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { agentTest, getOutputLines, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { hasExited } from "../../support/handlers/handler-scripts.ts";
import { gossipdBin, gossipPort, rpcPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually, pause } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

test.for([
  { signal: "SIGINT", name: "interrupt" },
  { signal: "SIGTERM", name: "terminated" },
] as const)(
  "leaves gracefully and exits with 0 on $signal",
  async ({ signal, name }, { start }) => {
    const peer = await start([], { name: "b" });
    const agent = await start([`-join=${peer.ip}`]);
    agent.signal(signal);
    expect(await agent.exited).toBe(0);
    const lines = getOutputLines(agent);
    const at = lines.indexOf(`==> Caught signal: ${name}`);
    expect(lines[at + 1]).toBe("==> Gracefully shutting down agent...");
    expect(lines[at + 2]).toBe("    TIME [INFO] agent: requesting graceful leave from Serf");
    expect(lines.at(-2)).toBe("    TIME [INFO] agent: shutdown complete");
    expect(await peer.statuses()).toEqual({ a: "left", b: "alive" });
  },
);

test.for([
  { signal: "SIGTERM", config: { leave_on_terminate: false } },
  { signal: "SIGINT", config: { skip_leave_on_interrupt: true } },
] as const)(
  "stops without leaving and exits with 1 on $signal with $config",
  async ({ signal, config }, { directory, start }) => {
    const file = join(directory, "c.json");
    writeFileSync(file, JSON.stringify(config));
    const peer = await start(["-profile=local"], { name: "b" });
    const agent = await start(["-profile=local", `-join=${peer.ip}`, `-config-file=${file}`]);
    agent.signal(signal);
    expect(await agent.exited).toBe(1);
    expect(agent.output).toContain("[WARN] serf: Shutdown without a Leave");
    expect(agent.output).not.toContain("graceful");
    await waitForOutput(peer, "EventMemberFailed: a");
    expect(await peer.statuses()).toEqual({ a: "failed", b: "alive" });
  },
);

test("aborts the leave and exits with 1 on a second signal", async ({ start }) => {
  const agent = await start();
  agent.signal("SIGTERM");
  await waitForOutput(agent, "requesting graceful leave");
  agent.signal("SIGINT");
  expect(await agent.exited).toBe(1);
  expect(agent.output).toContain("[WARN] serf: Shutdown without a Leave");
});

test("aborts a leave that takes longer than three seconds and exits with 1", async ({ start }) => {
  // With the wan profile, the leave takes about three seconds, and the pause adds three more.
  const peer = await start(["-profile=wan"], { name: "b" });
  const agent = await start(["-profile=wan", `-join=${peer.ip}`]);
  agent.signal("SIGTERM");
  await waitForOutput(agent, "requesting graceful leave");
  // The timeout starts just after that line. A response shows that the agent has got past it.
  await agent.members();
  agent.freeze();
  await pause(3_000);
  agent.thaw();
  expect(await agent.exited).toBe(1);
  expect(agent.output).toContain("[WARN] serf: Shutdown without a Leave");
});

test("responds to the leave command and then exits with 0", async ({ start }) => {
  const agent = await start();
  const expected = { code: 0, stdout: "Graceful leave complete\n" };
  expect(await agent.cli(["leave"])).toMatchObject(expected);
  expect(await agent.exited).toBe(0);
  expect(agent.output).toContain("[INFO] agent.ipc: Graceful leave triggered");
});

test.for([
  { config: {}, code: 0, status: "left" },
  { config: { leave_on_terminate: false }, code: 1, status: "alive" },
])(
  "on SIGTERM during the initial join, leaves or stops according to leave_on_terminate (config $config)",
  async (row, { directory, start }) => {
    const file = join(directory, "c.json");
    writeFileSync(file, JSON.stringify(row.config));
    const unresponsive = createServer(() => {});
    const ip = freshIp();
    unresponsive.listen(gossipPort, ip);
    await once(unresponsive, "listening");
    const peer = await start([], { name: "b" });
    const baseArgs = ["-node=a", `-bind=${freshIp()}:${gossipPort}`, `-rpc-addr=${freshIp()}:7373`];
    const joins = [`-join=${peer.ip}`, `-join=${ip}`, `-config-file=${file}`];
    const child = spawn(process.execPath, [gossipdBin, "agent", ...baseArgs, ...joins]);
    let output = "";
    child.stdout.on("data", (chunk) => {
      output += chunk;
    });
    await eventually(
      "the agent has joined the peer",
      async () => (await peer.statuses()).a === "alive",
    );
    child.kill("SIGTERM");
    expect(await once(child, "close")).toEqual([row.code, null]);
    unresponsive.close();
    expect(output).toContain("==> Joining cluster...");
    expect(output).not.toContain("error occurred");
    expect(output).toMatch(/==> Caught signal: terminated\n {4}.*agent: Gossipd agent starting\n/);
    expect(output).toContain("[INFO] agent: shutdown complete");
    expect(await peer.statuses()).toEqual({ a: row.status, b: "alive" });
  },
);

test("exits without terminating a running handler", async ({ directory, start }) => {
  const pid = join(directory, "pid");
  const script = `echo $$ > ${pid}.new; mv ${pid}.new ${pid}; exec sleep 60`;
  const agent = await start([`-event-handler=member-join=${script}`]);
  const child = await eventually("the handler runs", () => readPid(pid));
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
  expect(hasExited(child)).toBe(false);
  process.kill(child);
});

test("rejects an event once gossip has stopped, while it waits for a handler", async ({
  directory,
  start,
}) => {
  const pid = join(directory, "pid");
  const script = `echo $$ > ${pid}.new; mv ${pid}.new ${pid}; exec sleep 60`;
  const env = { GOSSIPD_LEAVE_ON_TERMINATE: "false" };
  const agent = await start([`-event-handler=member-join=${script}`], { env });
  const child = await eventually("the handler runs", () => readPid(pid));
  const client = await RpcClient.connect({ host: agent.ip, port: rpcPort, authKey: "" });
  agent.signal("SIGTERM");
  await waitForOutput(agent, "Shutdown without a Leave");
  // On a busy machine, the agent may close the connection first.
  await expect(client.userEvent("deploy", Buffer.alloc(0), false)).rejects.toThrow();
  client.close();
  process.kill(child);
});

function readPid(path: string): number | undefined {
  try {
    return Number(readFileSync(path, "utf8"));
  } catch {
    // The file has not been written yet.
    return undefined;
  }
}
