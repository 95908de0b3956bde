import { expect, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { ok, type PlainValue } from "../../support/rpc/raw-client.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

const error = (Seq: number, text: string): PlainValue => ({ Error: text, Seq });

const deploy = {
  kind: "user",
  ltime: 7,
  name: "deploy",
  payload: Buffer.from("v2"),
  coalesce: true,
} as const;

const deployRecord = {
  Coalesce: true,
  Event: "user",
  LTime: 7,
  Name: "deploy",
  Payload: "hex:7632",
};

test("the stream command sends its response first and then each event with the request's Seq", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  client.request("stream", 2, { Type: "*" });
  await client.read(1);
  fixture.api.emit({
    kind: "member",
    event: "member-join",
    members: [createMember("a"), createMember("b")],
  });
  fixture.api.emit(deploy);
  fixture.api.emit({ ...deploy, payload: new Uint8Array(0), coalesce: false });
  const query = { kind: "query", ltime: 2 ** 40, name: "q", payload: Buffer.from("p") } as const;
  fixture.api.emit({ ...query, id: 90, expiresIn: 1_000 });
  expect(await client.read(8)).toEqual([
    ok(2),
    {
      Event: "member-join",
      Members: [expect.objectContaining({ Name: "a" }), expect.objectContaining({ Name: "b" })],
    },
    ok(2),
    deployRecord,
    ok(2),
    { ...deployRecord, Coalesce: false, Payload: null },
    ok(2),
    { Event: "query", ID: 1, LTime: 2n ** 40n, Name: "q", Payload: "hex:70" },
  ]);
});

test("interleaves stream records and responses on one connection", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  client.request("stream", 2, { Type: "user" }).request("stream", 3, { Type: "user:deploy" });
  await client.read(2);
  client.request("members", 4);
  expect(await client.read(2)).toEqual([ok(4), { Members: [] }]);
  fixture.api.emit(deploy);
  expect(await client.read(4)).toEqual([ok(2), deployRecord, ok(3), deployRecord]);
});

test("rejects a duplicate stream Seq until that stream is stopped", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  client.request("stream", 2, { Type: "*" }).request("stream", 2, { Type: "*" });
  client.request("stop", 3, { Stop: 2 }).request("stop", 4, { Stop: 99 });
  expect(await client.read(4)).toEqual([
    ok(2),
    error(2, "Stream with given sequence exists"),
    ok(3),
    ok(4),
  ]);
  expect(fixture.api.subscriptions).toBe(0);
  fixture.api.emit(deploy);
  client.request("stream", 2, { Type: "*" }).request("stream", 5, { Type: "bogus" });
  expect(await client.read(2)).toEqual([ok(2), error(5, "Invalid event filter")]);
});

test("limits the number of streams per connection", async () => {
  const fixture = await TestRpcServer.start({ limits: { streams: 2 } });
  const client = await (await fixture.client()).handshake();
  for (const seq of [2, 3, 4]) client.request("stream", seq, { Type: "*" });
  expect(await client.read(3)).toEqual([
    ok(2),
    ok(3),
    error(4, "too many streams on this connection (limit 2)"),
  ]);
});

test("the monitor command sends its response, then buffered log lines, then new ones", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.backlog = ["one", "two"];
  const client = await (await fixture.client()).handshake();
  client.request("monitor", 2, { LogLevel: "debug" });
  expect(await client.read(5)).toEqual([ok(2), ok(2), { Log: "one" }, ok(2), { Log: "two" }]);
  fixture.api.log("three");
  expect(await client.read(2)).toEqual([ok(2), { Log: "three" }]);
});

test("rejects a second monitor on a connection until the first is stopped", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  client.request("monitor", 2, { LogLevel: "info" }).request("monitor", 3, { LogLevel: "info" });
  client.request("stop", 4, { Stop: 2 }).request("monitor", 5, { LogLevel: "loud" });
  expect(await client.read(4)).toEqual([
    ok(2),
    error(3, "Monitor already exists"),
    ok(4),
    error(5, "Unknown log level: LOUD"),
  ]);
  expect(fixture.api.subscriptions).toBe(0);
});

test("the respond command accepts only unexpired query IDs that were delivered on the same connection", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  const otherClient = await (await fixture.client()).handshake();
  client.request("stream", 2, { Type: "query" });
  await client.read(1);
  const query = { kind: "query", ltime: 1, name: "q", payload: new Uint8Array(0) } as const;
  fixture.api.emit({ ...query, id: 41, expiresIn: 60_000 });
  fixture.api.emit({ ...query, id: 42, expiresIn: 60_000 });
  fixture.api.emit({ ...query, id: 43, expiresIn: -1 });
  const records = (await client.read(6)) as { ID?: number }[];
  expect(records.map(({ ID }) => ID)).toEqual([undefined, 1, undefined, 2, undefined, 3]);
  client.request("respond", 3, { ID: 2, Payload: Buffer.from("hi") });
  client.request("respond", 4, { ID: 3, Payload: null }).request("respond", 5, { ID: 42 });
  otherClient.request("respond", 2, { ID: 1, Payload: null });
  expect(await client.read(3)).toEqual([
    ok(3),
    error(4, "No pending queries matching ID"),
    error(5, "No pending queries matching ID"),
  ]);
  expect(await otherClient.read(1)).toEqual([error(2, "No pending queries matching ID")]);
  expect(fixture.api.calls).toEqual(["respond 42 6869"]);
});

test("evicts the oldest query awaiting a response when the pending query limit is reached", async () => {
  const fixture = await TestRpcServer.start({ limits: { pendingQueries: 2 } });
  const client = await (await fixture.client()).handshake();
  client.request("stream", 2, { Type: "query" });
  await client.read(1);
  const query = { kind: "query", ltime: 1, name: "q", payload: new Uint8Array(0) } as const;
  for (const id of [41, 42, 43]) fixture.api.emit({ ...query, id, expiresIn: 60_000 });
  await client.read(6);
  for (const ID of [1, 2, 3]) client.request("respond", 10 + ID, { ID, Payload: null });
  expect(await client.read(3)).toEqual([
    error(11, "No pending queries matching ID"),
    ok(12),
    ok(13),
  ]);
});

test("cancels a client's subscriptions when it disconnects", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  client.request("stream", 2, { Type: "*" }).request("monitor", 3, { LogLevel: "info" });
  await client.read(2);
  expect(fixture.api.subscriptions).toBe(2);
  client.destroy();
  await eventually("the subscriptions to end", () => fixture.api.subscriptions === 0);
});

test("drops records for a slow client without blocking other clients", async () => {
  const fixture = await TestRpcServer.start({ limits: { queuedRecords: 8 } });
  const slow = await (await fixture.client()).handshake();
  const fast = await (await fixture.client()).handshake();
  slow.request("stream", 2, { Type: "*" }).request("monitor", 3, { LogLevel: "info" });
  await slow.read(2);
  slow.pause();
  const payload = Buffer.alloc(64 * 1024);
  const sent = 1_000;
  // Emit more than any socket buffer holds in one tick, so that the queue must overflow.
  for (let ltime = 1; ltime <= sent; ltime += 1) fixture.api.emit({ ...deploy, ltime, payload });
  fast.request("members", 2);
  expect(await fast.read(2)).toEqual([ok(2), { Members: [] }]);
  slow.resume();
  await eventually("the drops to be logged", () => fixture.warnings.length === 2);
  const lost = fixture.server.counters.droppedRecords;
  expect(fixture.warnings).toEqual([
    expect.stringMatching(/^warn RPC client is too slow; dropping records .*"seq":2,"dropped":1/),
    expect.stringMatching(`"seq":2,"dropped":${lost}`),
  ]);
  expect(lost).toBeGreaterThan(0);
  fixture.api.log("after");
  fixture.api.emit(deploy);
  const rest = (await slow.read(2 * (sent - lost) + 4)) as { LTime?: number; Log?: string }[];
  const ltimes = rest.flatMap(({ LTime }) => (LTime === undefined ? [] : [LTime]));
  const expectedLtimes = Array.from({ length: sent - lost }, (_, index) => index + 1);
  expect(ltimes).toEqual([...expectedLtimes, 7]);
  expect(rest.filter(({ Log }) => Log !== undefined)).toEqual([{ Log: "after" }]);
});

test("stops reading requests from a client that does not read its responses", async () => {
  const fixture = await TestRpcServer.start();
  const tags = { long: "x".repeat(500) };
  fixture.api.memberList = Array.from({ length: 2_000 }, (_, index) =>
    createMember(`m${index}`, { tags }),
  );
  const client = await (await fixture.client()).handshake();
  client.pause();
  const requestCount = 20;
  for (let seq = 2; seq < 2 + requestCount; seq += 1) client.request("members", seq);
  const otherClient = await (await fixture.client()).handshake();
  await otherClient.request("members", 2).read(2);
  // The 20 responses total 25 MB. The server has produced only those that fit in the socket
  // buffers.
  expect(fixture.server.counters.requests).toBeLessThan(requestCount);
  client.resume();
  expect(await client.read(2 * requestCount)).toHaveLength(2 * requestCount);
});

test("closing the server ends all connections without waiting for a client that has stopped reading", async () => {
  const fixture = await TestRpcServer.start({ limits: { flushTimeout: 30 } });
  const slow = await (await fixture.client()).handshake();
  const idle = await (await fixture.client()).handshake();
  slow.request("stream", 2, { Type: "*" });
  await slow.read(1);
  slow.pause();
  const payload = Buffer.alloc(64 * 1024);
  for (let count = 0; count < 400; count += 1) fixture.api.emit({ ...deploy, payload });
  await fixture.server.close();
  expect(await idle.readUntilClose()).toEqual([]);
  expect(fixture.api.subscriptions).toBe(0);
});
