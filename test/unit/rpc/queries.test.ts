import { expect, test } from "vitest";
import type { RpcQueryRecord } from "../../../src/rpc/api.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { ok, type PlainValue, type RawRpcClient } from "../../support/rpc/raw-client.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

const ack = (from: string): RpcQueryRecord => ({ kind: "ack", from });
const response = (from: string, text: string): RpcQueryRecord => {
  return { kind: "response", from, payload: Buffer.from(text) };
};
const done: RpcQueryRecord = { kind: "done" };
const doneRecord: PlainValue = { From: "", Payload: null, Type: "done" };

async function startQuery(fixture: TestRpcServer, body: object, seq = 2): Promise<RawRpcClient> {
  const client = await (await fixture.client()).handshake();
  return client.request("query", seq, body);
}

test("confirms a query command, then streams its acks and responses, then sends a done record", async () => {
  const fixture = await TestRpcServer.start();
  const client = await startQuery(fixture, { Name: "load", RequestAck: true });
  expect(await client.read(1)).toEqual([ok(2)]);
  const [query] = fixture.api.runningQueries;
  for (const record of [ack("a"), response("b", "1\n"), response("c", ""), done, ack("late")]) {
    query?.listener(record);
  }
  client.request("stats", 3);
  expect(await client.read(10)).toEqual([
    ok(2),
    { From: "a", Payload: null, Type: "ack" },
    ok(2),
    { From: "b", Payload: "hex:310a", Type: "response" },
    ok(2),
    { From: "c", Payload: null, Type: "response" },
    ok(2),
    doneRecord,
    ok(3),
    {},
  ]);
});

test.for([
  { body: {}, call: "query   [[],[]] false,0," },
  {
    body: {
      FilterNodes: ["a", "b"],
      FilterTags: { role: "w.b" },
      Name: "q",
      Payload: Buffer.from("p"),
      RelayFactor: 255,
      RequestAck: true,
      Timeout: 5_000_000_000n,
    },
    call: 'query q 70 [["a","b"],[["role","w.b"]]] true,255,5000',
  },
  { body: { Name: "q", Timeout: 1_500_000 }, call: "query q  [[],[]] false,0,1.5" },
  // A negative timeout ends the query immediately, as in Serf.
  { body: { Name: "q", Timeout: -5n }, call: "query q  [[],[]] false,0,0.000001" },
  { body: { Name: "q", Timeout: 2n ** 63n - 1n }, call: "query q  [[],[]] false,0,9007199254" },
])("decodes the query request $body", async ({ body, call }) => {
  const fixture = await TestRpcServer.start();
  expect(await (await startQuery(fixture, body)).read(1)).toEqual([ok(2)]);
  expect(fixture.api.calls).toEqual([call]);
});

test.for([-1, 256])("rejects a relay factor of %i", async (RelayFactor) => {
  const fixture = await TestRpcServer.start();
  const client = await startQuery(fixture, { Name: "q", RelayFactor });
  const error = "Relay factor must be between 0 and 255";
  expect(await client.read(1)).toEqual([{ Error: error, Seq: 2 }]);
});

test("sends an error and no further records when a query is rejected", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.failure = "query exceeds limit of 1024 bytes";
  const client = await startQuery(fixture, { Name: "q" });
  client.request("stats", 3);
  expect(await client.read(3)).toEqual([{ Error: fixture.api.failure, Seq: 2 }, ok(3), {}]);
});

test("confirms a query before the client's own stream gets its event", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.onQuery = ({ name, payload }) => {
    fixture.api.emit({ kind: "query", ltime: 1, name, payload, id: 7, expiresIn: 1_000 });
    return [];
  };
  const client = await (await fixture.client()).handshake();
  await client.request("stream", 2, { Type: "query" }).read(1);
  client.request("query", 3, { Name: "load" });
  expect(await client.read(3)).toMatchObject([ok(3), ok(2), { Event: "query", Name: "load" }]);
});

test("keeps streaming after a query was rejected", async () => {
  const fixture = await TestRpcServer.start();
  const client = await (await fixture.client()).handshake();
  await client.request("monitor", 2, { LogLevel: "info" }).read(1);
  fixture.api.failure = "query exceeds limit of 1024 bytes";
  await client.request("query", 3, { Name: "load" }).read(1);
  fixture.api.log("line");
  expect(await client.read(2)).toEqual([ok(2), { Log: "line" }]);
});

test("cancels a query when its client disconnects", async () => {
  const fixture = await TestRpcServer.start();
  const client = await startQuery(fixture, { Name: "q" });
  await client.read(1);
  expect(fixture.api.runningQueries).toHaveLength(1);
  client.destroy();
  await eventually("the query to end", () => fixture.api.runningQueries.length === 0);
});

test("ends a query before its timeout when the client sends the stop command", async () => {
  const fixture = await TestRpcServer.start();
  const client = await startQuery(fixture, { Name: "one" });
  client.request("query", 3, { Name: "other" }).request("stop", 4, { Stop: 2 });
  expect(await client.read(5)).toEqual([ok(2), ok(3), ok(2), doneRecord, ok(4)]);
  expect(fixture.api.runningQueries.map(({ params }) => params.name)).toEqual(["other"]);
});

test("keeps the records of two queries on one connection separate", async () => {
  const fixture = await TestRpcServer.start();
  const client = await startQuery(fixture, { Name: "one" });
  client.request("query", 3, { Name: "other" });
  await client.read(2);
  const [first, second] = [...fixture.api.runningQueries];
  second?.listener(ack("b"));
  first?.listener(ack("a"));
  second?.listener(done);
  first?.listener(done);
  const records = await client.read(8);
  const seqs = records.filter((_, index) => index % 2 === 0).map((header) => header);
  expect(seqs).toEqual([ok(3), ok(2), ok(3), ok(2)]);
});

test("limits the number of running queries per connection", async () => {
  const fixture = await TestRpcServer.start({ limits: { runningQueries: 1 } });
  const client = await startQuery(fixture, { Name: "one" });
  client.request("query", 3, { Name: "other" });
  const error = "too many concurrent queries on this connection (limit 1)";
  expect(await client.read(2)).toEqual([ok(2), { Error: error, Seq: 3 }]);
  fixture.api.runningQueries[0]?.listener(done);
  client.request("query", 4, { Name: "other" });
  expect(await client.read(3)).toEqual([ok(2), doneRecord, ok(4)]);
});

test("drops replies for a slow client but always delivers the done record", async () => {
  const fixture = await TestRpcServer.start({ limits: { queuedRecords: 3 } });
  const client = await startQuery(fixture, { Name: "q" });
  await client.read(1);
  client.pause();
  const [query] = fixture.api.runningQueries;
  const long = "x".repeat(100_000);
  for (let index = 0; index < 200; index += 1) query?.listener(response(`n${index}`, long));
  query?.listener(done);
  expect(fixture.warnings.join()).toContain("RPC client is too slow; dropping records");
  client.resume();
  const types: PlainValue[] = [];
  while (types.at(-1) !== "done") {
    const [, record] = await client.read(2);
    types.push((record as { Type: PlainValue }).Type);
  }
  expect(types.length).toBeLessThan(201);
});

test("includes the per-node results in the error response to a failed key operation", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.report = {
    messages: new Map([["a", "no"]]),
    keys: new Map([
      ["z", 1],
      ["y", 300],
    ]),
    numNodes: 3,
    numResponses: 2,
    numErrors: 1,
    error: "1/3 nodes reported failure",
  };
  const client = await (await fixture.client()).handshake();
  const body = { Messages: { a: "no" }, NumErr: 1, NumNodes: 3, NumResp: 2 };
  const error = "1/3 nodes reported failure";
  client.request("list-keys", 2).request("use-key", 3, { Key: "a2V5" });
  expect(await client.read(4)).toEqual([
    { Error: error, Seq: 2 },
    { Keys: { y: 300, z: 1 }, ...body },
    { Error: error, Seq: 3 },
    { Keys: null, ...body },
  ]);
  expect(fixture.api.calls).toEqual(["keys list ", "keys use a2V5"]);
});

test("sends a zero-valued body when list-keys or get-coordinate fails", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.failure = "no";
  const client = await (await fixture.client()).handshake();
  client.request("list-keys", 2).request("get-coordinate", 3, { Node: "a" }).request("stats", 4);
  const Coord = { Adjustment: 0, Error: 0, Height: 0, Vec: null };
  expect(await client.read(6)).toEqual([
    { Error: "no", Seq: 2 },
    { Keys: {}, Messages: {}, NumErr: 0, NumNodes: 0, NumResp: 0 },
    { Error: "no", Seq: 3 },
    { Coord, Ok: false },
    ok(4),
    {},
  ]);
});

test("encodes every coordinate value as a float64, including whole numbers", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.coordinates.set("a", { adjustment: 1, error: -0, height: 2 ** 31, vec: [0, 1, 0.5] });
  const client = await (await fixture.client()).handshake();
  const before = client.bytes.length;
  client.request("get-coordinate", 2, { Node: "a" });
  await client.read(2);
  const floats = [1, -0, 2 ** 31, 0, 1, 0.5].map((value) => {
    const bytes = Buffer.alloc(9, 0xcb);
    bytes.writeDoubleBE(value, 1);
    return bytes.toString("hex");
  });
  const responseHex = client.bytes.subarray(before).toString("hex");
  expect(responseHex.match(/cb[0-9a-f]{16}/g)).toEqual(floats);
});
