import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { launchEmbeddedAgent } from "../../../src/lib/embedded.ts";
import {
  Agent,
  type AgentOptions,
  type ClusterEvent,
  OperatorError,
  RpcClient,
} from "../../../src/lib/index.ts";
import { AgentLifecycle } from "../../../src/lib/lifecycle.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

async function bindUdpSocket(ip: string): Promise<Socket> {
  const socket = createSocket("udp4");
  onTestFinished(() => void socket.close());
  socket.bind(0, ip);
  await once(socket, "listening");
  return socket;
}

test("lists the local member and peers with name, address, tags and status", async () => {
  const first = await startEmbeddedAgent({ name: "one", tags: { role: "lb" } });
  expect(first.members()).toEqual([first.self]);
  const second = await startEmbeddedAgent({
    name: "two",
    tags: { role: "web" },
    join: [getGossipAddress(first)],
  });
  const { address, port } = second.self;
  const expected = { name: "two", address, port, tags: { role: "web" }, status: "alive" };
  expect(second.members()).toEqual([first.self, expected]);
  await eventually("the first agent sees the second", () => first.members().length === 2);
  expect(first.members({ tags: { role: "w.b" } })).toEqual([expected]);
  expect(first.members({ name: "nobody" })).toEqual([]);
});

test("returns tags in an object without inherited properties", async () => {
  const { self } = await startEmbeddedAgent({ tags: { ["__proto__"]: "x" } });
  expect(self.tags.constructor).toBeUndefined();
  expect(Object.entries(self.tags)).toEqual([["__proto__", "x"]]);
});

test("marks a member as left after leave() and removes it after forceLeave with prune", async () => {
  const watcher = await startEmbeddedAgent();
  const leaver = await startEmbeddedAgent({ name: "l", join: [getGossipAddress(watcher)] });
  await leaver.leave();
  expect(await leaver.closed).toBe("left the cluster");
  await eventually(
    "it has left",
    () => watcher.members({ name: "l", status: "left" }).length === 1,
  );
  await watcher.forceLeave("l", { prune: true });
  expect(watcher.members()).toEqual([watcher.self]);
});

test("rejects operations after stop() and ignores repeated stop() and leave() calls", async () => {
  const agent = await startEmbeddedAgent();
  const pending = agent.setTags({ a: "b" });
  pending.catch(() => {});
  await Promise.all([agent.stop(), agent.stop()]);
  const results = await Promise.allSettled([
    agent.join(["127.0.0.1"]),
    agent.setTags({}),
    agent.userEvent("x"),
    agent.forceLeave("x"),
  ]);
  for (const result of results) {
    expect(result).toMatchObject({
      reason: new OperatorError("agent is no longer running: stopped", {
        code: "GOSSIPD_ERR_AGENT_STOPPED",
      }),
    });
  }
  await agent.leave();
  expect(await agent.closed).toBe("stopped");
  expect(agent.members()).toHaveLength(1);
});

test("rejects a pending leave() when the agent is stopped", async () => {
  const [first, second] = [await startEmbeddedAgent(), await startEmbeddedAgent()];
  await first.join([getGossipAddress(second)]);
  const waiting = first.leave();
  waiting.catch(() => {});
  await first.stop();
  await expect(waiting).rejects.toThrow(
    new OperatorError("agent is no longer running: stopped", { code: "GOSSIPD_ERR_AGENT_STOPPED" }),
  );
});

test("leaves the cluster at the end of an await using block", async () => {
  let disposed: Agent;
  {
    await using agent = await startEmbeddedAgent();
    disposed = agent;
  }
  expect(await disposed.closed).toBe("left the cluster");
});

test("releases its ports after stop()", async () => {
  const bind = `${freshIp()}:${gossipPort}`;
  await (await startEmbeddedAgent({ bind })).stop();
  await startEmbeddedAgent({ bind });
});

test("setTags() applies deletions before updates and keeps all other tags", async () => {
  const agent = await startEmbeddedAgent({ tags: { a: "1", b: "2", c: "3" } });
  await agent.setTags({ b: "4", d: "5" }, ["a", "b"]);
  expect(agent.self.tags).toEqual({ b: "4", c: "3", d: "5" });
  await expect(agent.setTags({ long: "x".repeat(600) })).rejects.toThrow(
    new OperatorError("Encoded length of tags exceeds limit of 512 bytes", {
      code: "GOSSIPD_ERR_TOO_LARGE",
    }),
  );
});

test("stats() returns the agent's name and member count", async () => {
  const agent = await startEmbeddedAgent({ name: "me" });
  expect(agent.stats()).toMatchObject({ agent: { name: "me" }, serf: { members: "1" } });
});

test("start() and join() reject with a one-line error that lists every failed address", async () => {
  const [firstIp, secondIp] = [freshIp(), freshIp()];
  const line = /Failed to join 127\.[\d.]+: .*refused; Failed to join 127\.[\d.]+: .*refused$/;
  const join = [firstIp, secondIp];
  await expect(Agent.start({ bind: `${freshIp()}:${gossipPort}`, join })).rejects.toThrow(line);
  const agent = await startEmbeddedAgent();
  await expect(agent.join(join)).rejects.toThrow(line);
});

test("rejoins the cluster from a snapshot after a restart", async () => {
  const snapshotPath = join(tempDir({}), "snapshot");
  const peer = await startEmbeddedAgent();
  const before = await startEmbeddedAgent({
    name: "a",
    snapshotPath,
    join: [getGossipAddress(peer)],
  });
  await before.stop();
  const after = await startEmbeddedAgent({ name: "a", snapshotPath });
  await eventually("the agent has rejoined", () => after.members().length === 2);
});

test("sends metrics to statsdAddr", async () => {
  const server = await bindUdpSocket(freshIp());
  const { address, port } = server.address();
  const packet = once(server, "message");
  await startEmbeddedAgent({ statsdAddr: `${address}:${port}` });
  const [text] = (await packet) as [Buffer];
  expect(text.toString()).toMatch(/^[\w.-]*:[\d.]+\|\w/);
});

test("stops with a reason after retryMaxAttempts is exhausted", async () => {
  const agent = await startEmbeddedAgent({
    retryJoin: [freshIp()],
    retryInterval: 1_000,
    retryMaxAttempts: 1,
  });
  expect(await agent.closed).toBe("could not reach any -retry-join address");
  expect(() => agent.members()).not.toThrow();
  await expect(agent.setTags({})).rejects.toThrow(
    /^agent is no longer running: could not reach any/,
  );
});

test("serves RPC only if rpcAddr is set, and enforces rpcAuth", async () => {
  const withoutRpc = await startEmbeddedAgent();
  expect(withoutRpc.rpcAddress).toBeUndefined();
  const withRpc = await startEmbeddedAgent({ rpcAddr: `${freshIp()}:0`, rpcAuth: "secret" });
  const address = withRpc.rpcAddress;
  const unauthenticated = await RpcClient.connect({ address });
  await expect(unauthenticated.members()).rejects.toThrow(
    new OperatorError("Authentication required", { code: "GOSSIPD_ERR_AUTH_REQUIRED" }),
  );
  const client = await RpcClient.connect({ address, authKey: "secret" });
  expect(await client.members()).toEqual(withRpc.members());
  await client.leave();
  expect(await withRpc.closed).toBe("left the cluster at the request of an RPC client");
  await client.closed;
});

test("passes log lines at or above logLevel to the log callback", async () => {
  const lines: string[] = [];
  const agent = await startEmbeddedAgent({ log: (line) => lines.push(line), retryInterval: 1 });
  expect(lines).toContainEqual(expect.stringMatching(/^\d{4}\/.* \[INFO\] agent: Gossipd agent/));
  expect(lines).toContainEqual(expect.stringContaining("[WARN] agent: Warning: 'RetryInterval'"));
  expect(lines.filter((line) => /\n|DEBUG/.test(line))).toEqual([]);
  await agent.stop();
});

test.for<{ options: object; message: string }>([
  { options: { nmae: "a" }, message: 'unknown option "nmae", did you mean name?' },
  { options: { role: "a" }, message: 'unknown option "role"' },
  { options: { bind: 7946 }, message: 'option "bind" must be a string, got 7946' },
  { options: { encryptKey: {} }, message: 'option "encryptKey" must be a string' },
  {
    options: { tags: { port: 80 } },
    message: 'option "tags" must be an object with string values',
  },
  { options: { tags: new Map() }, message: 'option "tags" must be an object with string values' },
  { options: { join: "10.0.0.5" }, message: 'option "join" must be an array of strings' },
  {
    options: { retryInterval: -1 },
    message: 'option "retryInterval" must be a non-negative number of milliseconds, got -1',
  },
  {
    options: { protocol: 2.5 },
    message: 'option "protocol" must be a non-negative integer, got 2.5',
  },
  { options: { compression: 1 }, message: 'option "compression" must be a boolean, got 1' },
  { options: { log: "x" }, message: 'option "log" must be a function' },
  { options: { profile: "moon" }, message: "Unknown profile: moon" },
  {
    options: { bind: "127.0.0.1:x" },
    message: "Invalid bind address: address tcp/x: unknown port",
  },
  {
    options: { encryptKey: "abc" },
    message:
      'Invalid encryption key: illegal base64 data at input byte 0; generate a key with "gossipd keygen"',
  },
  {
    options: { logLevel: "loud" },
    message: "Invalid log level: LOUD. Valid log levels are: [TRACE DEBUG INFO WARN ERR]",
  },
  { options: { protocol: 9 }, message: "Protocol version '9' too high. Must be in range: [2, 5]" },
  {
    options: { rpcAddr: "nonsense" },
    message: "Error starting RPC listener: listen tcp: address nonsense: missing port in address",
  },
])("rejects the options $options with a one-line error", async ({ options, message }) => {
  const started = Agent.start({ bind: `${freshIp()}:0`, ...(options as AgentOptions) });
  await expect(started).rejects.toThrow(OperatorError);
  await expect(started).rejects.toMatchObject({
    message,
    code: expect.stringMatching(/^GOSSIPD_ERR_INVALID_(ARGUMENT|CONFIG)$/),
  });
});

test("names the bind address in the error when it is in use", async () => {
  const socket = await bindUdpSocket(freshIp());
  const bind = `${socket.address().address}:${socket.address().port}`;
  await expect(Agent.start({ bind })).rejects.toThrow(bind);
});

test("releases its ports after a failed start", async () => {
  const bind = `${freshIp()}:${gossipPort}`;
  await expect(Agent.start({ bind, join: [freshIp()] })).rejects.toThrow(OperatorError);
  await startEmbeddedAgent({ bind });
});

test("closes the statsd socket after a failed start", async () => {
  const countUdpSockets = (): number =>
    process.getActiveResourcesInfo().filter((name) => name === "UDPWrap").length;
  await eventually("the sockets of other tests are closed", () => countUdpSockets() === 0, {
    interval: 10,
  });
  const start = Agent.start({
    bind: `${freshIp()}:${gossipPort}`,
    tags: { a: "x".repeat(600) },
    statsdAddr: "127.0.0.1:9",
  });
  await expect(start).rejects.toThrow("Encoded length of tags exceeds limit of 512 bytes");
  await eventually("no socket is left", () => countUdpSockets() === 0, { interval: 10 });
});

test("aborts startup and releases its ports when closed while starting", async () => {
  const bind = `${freshIp()}:${gossipPort}`;
  const lifecycle = new AgentLifecycle();
  lifecycle.throwIfClosed = (): void => {
    throw new OperatorError("agent is no longer running: told to", {
      code: "GOSSIPD_ERR_AGENT_STOPPED",
    });
  };
  const started = launchEmbeddedAgent({ bind }, lifecycle, () => {});
  await expect(started).rejects.toThrow(
    new OperatorError("agent is no longer running: told to", { code: "GOSSIPD_ERR_AGENT_STOPPED" }),
  );
  await startEmbeddedAgent({ bind });
});

test("delivers events from startup to listeners added after start() resolves", async () => {
  const first = await startEmbeddedAgent();
  await first.userEvent("deploy", "v1", { coalesce: false });
  const agent = await startEmbeddedAgent({ join: [getGossipAddress(first)], replayOnJoin: true });
  const events: ClusterEvent[] = [];
  agent.on("user", (event) => events.push(event));
  await eventually("the event is delivered", () => events.length > 0);
  expect(events).toMatchObject([{ name: "deploy", payload: new TextEncoder().encode("v1") }]);
});
