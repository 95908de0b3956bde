import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freshIp } from "../../src/kit/loopback.js";
import { eventually } from "../../src/kit/waiting.js";
import { startEmbedded } from "../../src/lib/embedded.js";
import {
  Agent,
  type AgentOptions,
  type ClusterEvent,
  OperatorError,
  RpcClient,
} from "../../src/lib/index.js";
import { Lifecycle } from "../../src/lib/life.js";
import { tempDir } from "../agent/temp-dir.js";
import { embed, gossipOf } from "./embedding.js";

async function udpSocket(ip: string): Promise<Socket> {
  const socket = createSocket("udp4");
  onTestFinished(() => void socket.close());
  socket.bind(0, ip);
  await once(socket, "listening");
  return socket;
}

test("lists the local member and peers with name, address, tags and status", async () => {
  const one = await embed({ name: "one", tags: { role: "lb" } });
  expect(one.members()).toEqual([one.self]);
  const two = await embed({ name: "two", tags: { role: "web" }, join: [gossipOf(one)] });
  const { address, port } = two.self;
  const seen = { name: "two", address, port, tags: { role: "web" }, status: "alive" };
  expect(two.members()).toEqual([one.self, seen]);
  await eventually("one knows two", () => one.members().length === 2);
  expect(one.members({ tags: { role: "w.b" } })).toEqual([seen]);
  expect(one.members({ name: "nobody" })).toEqual([]);
});

test("exposes tags without inherited properties", async () => {
  const { self } = await embed({ tags: { ["__proto__"]: "x" } });
  expect(self.tags.constructor).toBeUndefined();
  expect(Object.entries(self.tags)).toEqual([["__proto__", "x"]]);
});

test("marks a member as left after leave() and removes it after forceLeave with prune", async () => {
  const watcher = await embed();
  const leaver = await embed({ name: "l", join: [gossipOf(watcher)] });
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
  const agent = await embed();
  const pending = agent.setTags({ a: "b" });
  pending.catch(() => {});
  await Promise.all([agent.stop(), agent.stop()]);
  const refusals = await Promise.allSettled([
    agent.join(["127.0.0.1"]),
    agent.setTags({}),
    agent.userEvent("x"),
    agent.forceLeave("x"),
  ]);
  for (const refusal of refusals) {
    expect(refusal).toMatchObject({
      reason: new OperatorError("the agent has ended: stopped", {
        code: "GOSSIPD_ERR_AGENT_STOPPED",
      }),
    });
  }
  await agent.leave();
  expect(await agent.closed).toBe("stopped");
  expect(agent.members()).toHaveLength(1);
});

test("rejects a pending leave() when the agent is stopped", async () => {
  const [one, two] = [await embed(), await embed()];
  await one.join([gossipOf(two)]);
  const waiting = one.leave();
  waiting.catch(() => {});
  await one.stop();
  await expect(waiting).rejects.toThrow(
    new OperatorError("the agent has ended: stopped", { code: "GOSSIPD_ERR_AGENT_STOPPED" }),
  );
});

test("leaves the cluster at the end of an await using block", async () => {
  let kept: Agent;
  {
    await using agent = await embed();
    kept = agent;
  }
  expect(await kept.closed).toBe("left the cluster");
});

test("releases its ports after stop()", async () => {
  const bind = freshIp();
  await (await embed({ bind })).stop();
  await embed({ bind });
});

test("setTags deletes tags, then sets tags, and keeps the rest", async () => {
  const agent = await embed({ tags: { a: "1", b: "2", c: "3" } });
  await agent.setTags({ b: "4", d: "5" }, ["a", "b"]);
  expect(agent.self.tags).toEqual({ b: "4", c: "3", d: "5" });
  await expect(agent.setTags({ long: "x".repeat(600) })).rejects.toThrow(
    new OperatorError("Encoded length of tags exceeds limit of 512 bytes", {
      code: "GOSSIPD_ERR_TOO_LARGE",
    }),
  );
});

test("stats() returns the agent's name and member count", async () => {
  const agent = await embed({ name: "me" });
  expect(agent.stats()).toMatchObject({ agent: { name: "me" }, serf: { members: "1" } });
});

test("reports a failed join in one line from both start() and join()", async () => {
  const [free, other] = [freshIp(), freshIp()];
  const line = /Failed to join 127\.[\d.]+: .*refused; Failed to join 127\.[\d.]+: .*refused$/;
  const join = [free, other];
  await expect(Agent.start({ bind: freshIp(), join })).rejects.toThrow(line);
  const agent = await embed();
  await expect(agent.join(join)).rejects.toThrow(line);
});

test("rejoins the cluster from a snapshot after a restart", async () => {
  const snapshotPath = join(tempDir({}), "snapshot");
  const other = await embed();
  const before = await embed({ name: "a", snapshotPath, join: [gossipOf(other)] });
  await before.stop();
  const after = await embed({ name: "a", snapshotPath });
  await eventually("it is back", () => after.members().length === 2);
});

test("sends metrics to statsdAddr", async () => {
  const server = await udpSocket(freshIp());
  const { address, port } = server.address();
  const packet = once(server, "message");
  await embed({ statsdAddr: `${address}:${port}` });
  const [text] = (await packet) as [Buffer];
  expect(text.toString()).toMatch(/^[\w.-]*:[\d.]+\|\w/);
});

test("stops with a reason after retryMaxAttempts is exhausted", async () => {
  const agent = await embed({ retryJoin: [freshIp()], retryInterval: 1_000, retryMaxAttempts: 1 });
  expect(await agent.closed).toBe("none of the members to join could be reached");
  expect(() => agent.members()).not.toThrow();
  await expect(agent.setTags({})).rejects.toThrow(/^the agent has ended: none of/);
});

test("serves RPC only if rpcAddr is set, and enforces rpcAuth", async () => {
  const lone = await embed();
  expect(lone.rpcAddress).toBeUndefined();
  const served = await embed({ rpcAddr: `${freshIp()}:0`, rpcAuth: "secret" });
  const address = served.rpcAddress;
  const stranger = await RpcClient.connect({ address });
  await expect(stranger.members()).rejects.toThrow(
    new OperatorError("Authentication required", { code: "GOSSIPD_ERR_AUTH_REQUIRED" }),
  );
  const client = await RpcClient.connect({ address, authKey: "secret" });
  expect(await client.members()).toEqual(served.members());
  await client.leave();
  expect(await served.closed).toBe("left the cluster as an RPC client asked");
  await client.closed;
});

test("passes log lines at or above logLevel to the log callback", async () => {
  const lines: string[] = [];
  const agent = await embed({ log: (line) => lines.push(line), retryInterval: 1 });
  expect(lines).toContainEqual(expect.stringMatching(/^\d{4}\/.* \[INFO\] agent: Gossipd agent/));
  expect(lines).toContainEqual(expect.stringContaining("[WARN] agent: Warning: 'RetryInterval'"));
  expect(lines.filter((line) => /\n|DEBUG/.test(line))).toEqual([]);
  await agent.stop();
});

test.for<{ options: object; message: string }>([
  { options: { nmae: "a" }, message: 'there is no option "nmae", did you mean name?' },
  { options: { role: "a" }, message: 'there is no option "role"' },
  { options: { bind: 7946 }, message: 'the option "bind" must be a string, not 7946' },
  { options: { encryptKey: {} }, message: 'the option "encryptKey" must be a string' },
  { options: { tags: { port: 80 } }, message: 'the option "tags" must be an object of strings' },
  { options: { tags: new Map() }, message: 'the option "tags" must be an object of strings' },
  { options: { join: "10.0.0.5" }, message: 'the option "join" must be a list of strings' },
  {
    options: { retryInterval: -1 },
    message: 'the option "retryInterval" must be a time in milliseconds, not negative, not -1',
  },
  {
    options: { protocol: 2.5 },
    message: 'the option "protocol" must be a whole number, not negative, not 2.5',
  },
  { options: { compression: 1 }, message: 'the option "compression" must be a boolean, not 1' },
  { options: { log: "x" }, message: 'the option "log" must be a function' },
  { options: { profile: "moon" }, message: "Unknown profile: moon" },
  {
    options: { bind: "127.0.0.1:x" },
    message: "Invalid bind address: address tcp/x: unknown port",
  },
  {
    options: { encryptKey: "abc" },
    message: "Invalid encryption key: illegal base64 data at input byte 0",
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
  const socket = await udpSocket(freshIp());
  const bind = `${socket.address().address}:${socket.address().port}`;
  await expect(Agent.start({ bind })).rejects.toThrow(bind);
});

test("releases its ports after a failed start", async () => {
  const bind = freshIp();
  await expect(Agent.start({ bind, join: [freshIp()] })).rejects.toThrow(OperatorError);
  await embed({ bind });
});

test("closes the statsd socket after a failed start", async () => {
  const sockets = (): number =>
    process.getActiveResourcesInfo().filter((name) => name === "UDPWrap").length;
  await eventually("those of other tests are gone", () => sockets() === 0, { interval: 10 });
  const start = Agent.start({
    bind: freshIp(),
    tags: { a: "x".repeat(600) },
    statsdAddr: "127.0.0.1:9",
  });
  await expect(start).rejects.toThrow("Encoded length of tags exceeds limit of 512 bytes");
  await eventually("no socket is left", () => sockets() === 0, { interval: 10 });
});

test("aborts startup and releases its ports when closed while starting", async () => {
  const bind = freshIp();
  const life = new Lifecycle();
  life.throwIfClosed = (): void => {
    throw new OperatorError("the agent has ended: told to", { code: "GOSSIPD_ERR_AGENT_STOPPED" });
  };
  const started = startEmbedded({ bind }, life, () => {});
  await expect(started).rejects.toThrow(
    new OperatorError("the agent has ended: told to", { code: "GOSSIPD_ERR_AGENT_STOPPED" }),
  );
  await embed({ bind });
});

test("delivers events from startup to listeners added after start() resolves", async () => {
  const first = await embed();
  await first.userEvent("deploy", "v1", { coalesce: false });
  const agent = await embed({ join: [gossipOf(first)], replayOnJoin: true });
  const events: ClusterEvent[] = [];
  agent.on("user", (event) => events.push(event));
  await eventually("the event is told", () => events.length > 0);
  expect(events).toMatchObject([{ name: "deploy", payload: new TextEncoder().encode("v1") }]);
});
