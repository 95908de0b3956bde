import { expect, onTestFinished, test } from "vitest";
import {
  type Member,
  OperatorError,
  type QueryEvent,
  RpcClient,
  type UserEvent,
} from "../../../src/lib/index.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

async function connect(port: number, authKey?: string): Promise<RpcClient> {
  const client = await RpcClient.connect({ address: `127.0.0.1:${port}`, authKey });
  onTestFinished(() => client.close());
  return client;
}

test("returns members in the same shape as the embedded agent", async () => {
  const fakeAgent = await TestRpcServer.start({ authKey: "secret" });
  fakeAgent.api.memberList = [
    createMember("a", { tags: { role: "web" } }),
    createMember("b", { ip: "fd00::1", status: "odd" as never }),
  ];
  const client = await connect(fakeAgent.port, "secret");
  const [a, b] = (await client.members()) as [Member, Member];
  expect(a).toMatchObject({ name: "a", address: "127.0.0.1", tags: { role: "web" } });
  expect(b).toMatchObject({ address: "fd00::1", status: "none", tags: {} });
  expect(await client.members({ name: "a" })).toEqual([a]);
});

test("respond() rejects a payload of the wrong type", async () => {
  const fakeAgent = await TestRpcServer.start();
  const client = await connect(fakeAgent.port);
  const received: QueryEvent[] = [];
  await client.on("query", (event) => received.push(event));
  const payload = Uint8Array.of();
  fakeAgent.api.emit({ kind: "query", id: 1, ltime: 1, name: "load", payload, expiresIn: 60_000 });
  await eventually("the query is delivered", () => received.length > 0);
  await expect(received[0]?.respond(7 as never)).rejects.toThrow(/^"payload" must be a string or/);
});

test("forwards join, tags, events, force-leave and monitor to the agent", async () => {
  const agent = await startEmbeddedAgent({ rpcAddr: `${freshIp()}:0`, tags: { old: "1" } });
  const peer = await startEmbeddedAgent();
  const client = await RpcClient.connect({ address: agent.rpcAddress });
  expect(await client.join([getGossipAddress(peer)])).toBe(1);
  await client.setTags({ role: "web" }, ["old"]);
  expect(agent.self.tags).toEqual({ role: "web" });
  const received: string[] = [];
  const stop = await client.on("user:deploy", (event: UserEvent) => received.push(event.name));
  await client.userEvent("other", "v1", { coalesce: false });
  await client.userEvent("deploy", "v1", { coalesce: false });
  await eventually("the user event is delivered", () => received.length > 0);
  await stop();
  await stop();
  await client.userEvent("deploy", "v2", { coalesce: false });
  await client.stats();
  expect(received).toEqual(["deploy"]);
  await client.forceLeave("nobody", { prune: true });
  await expect(client.join([freshIp()])).rejects.toThrow(/^Failed to join .*refused$/);
  const lines: string[] = [];
  const stopLog = await client.monitor("info", (line) => lines.push(line));
  await eventually("a log line is delivered", () =>
    lines.some((line) => line.includes("Gossipd agent starting")),
  );
  await stopLog();
  client.close();
  expect(await client.closed).toBe("connection closed");
});

test("subscribes to an event name that contains a comma", async () => {
  const agent = await startEmbeddedAgent({ rpcAddr: `${freshIp()}:0` });
  const client = await RpcClient.connect({ address: agent.rpcAddress });
  onTestFinished(() => client.close());
  const received: string[] = [];
  await client.on("user:a,b", ({ name }) => received.push(name));
  for (const name of ["a", "b", "a,b"]) await agent.userEvent(name, "", { coalesce: false });
  await eventually("an event is delivered", () => received.length > 0);
  expect(received).toEqual(["a,b"]);
});

test.for<{ options: object; message: string; code?: OperatorError["code"] }>([
  {
    options: { address: "here" },
    message: '"address" must be HOST:PORT or [IPV6]:PORT, got "here"',
  },
  {
    options: { address: "a:70000" },
    message: '"address" must be HOST:PORT or [IPV6]:PORT, got "a:70000"',
  },
  {
    options: { address: "::1:80" },
    message: '"address" must be HOST:PORT or [IPV6]:PORT, got "::1:80"',
  },
  { options: { authKey: 5 }, message: '"authKey" must be a string' },
  {
    options: { address: "127.0.0.1:1" },
    message: "dial tcp 127.0.0.1:1: connect: connection refused",
    code: "GOSSIPD_ERR_CONNECTION_REFUSED",
  },
])("connect() rejects $options with a one-line error", async ({ options, message, code }) => {
  await expect(RpcClient.connect(options)).rejects.toThrow(
    new OperatorError(message, { code: code ?? "GOSSIPD_ERR_INVALID_ARGUMENT" }),
  );
});

test("rejects an unknown event name or log level", async () => {
  const fakeAgent = await TestRpcServer.start();
  const client = await connect(fakeAgent.port);
  await expect(client.on("member-jion" as "*", () => {})).rejects.toThrow(
    new OperatorError('unknown event "member-jion"', {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    }),
  );
  await expect(client.monitor("loud" as "info", () => {})).rejects.toThrow(OperatorError);
});
