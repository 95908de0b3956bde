import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import type { RpcEvent, RpcQueryParams, RpcQueryReply } from "../../../src/rpc/api.ts";
import { RpcClient, UnknownIntrospectionMethodError } from "../../../src/rpc/client.ts";
import type { RpcTimeouts } from "../../../src/rpc/connection.ts";
import { packMsgpackValues } from "../../../src/rpc/framing.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

const shortTimeouts: RpcTimeouts = { connect: 5_000, answer: 40, cluster: 40 };

const queryParams: RpcQueryParams = {
  name: "load",
  payload: new Uint8Array(0),
  filterNodes: [],
  filterTags: new Map(),
  requestAck: false,
  relayFactor: 0,
  timeout: undefined,
};

async function connect(
  port: number,
  { authKey = "", timeouts = {} }: { authKey?: string; timeouts?: Partial<RpcTimeouts> } = {},
): Promise<RpcClient> {
  const client = await RpcClient.connect({ host: "127.0.0.1", port, authKey, timeouts });
  onTestFinished(() => client.close());
  return client;
}

/**
 * Starts a server that optionally completes the handshake and then hands the socket to `script`.
 */
async function fakeAgent(
  script: (socket: Socket) => void,
  answersHandshake = true,
): Promise<number> {
  const server = createServer((socket) => {
    socket.on("error", () => {});
    onTestFinished(() => void socket.destroy());
    if (!answersHandshake) script(socket);
    else {
      socket.once("data", () => {
        socket.write(packMsgpackValues({ Error: "", Seq: 1 }));
        socket.once("data", () => script(socket));
      });
    }
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  return (server.address() as { port: number }).port;
}

/** Runs `setup` with the client's timeouts suspended, so that a slow machine cannot trigger them. */
async function withoutTimeouts<T>(setup: () => Promise<T>): Promise<T> {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  try {
    return await setup();
  } finally {
    vi.useRealTimers();
  }
}

test("sends each command to the agent and returns its result", async () => {
  const fixture = await TestRpcServer.start({ authKey: "secret" });
  fixture.api.memberList = [
    createMember("a", { tags: { role: "web", __proto__x: "1" } }),
    createMember("b", { ip: "fd00::1", status: "failed" }),
  ];
  fixture.api.statsSections = new Map([["agent", new Map([["name", "a"]])]]);
  fixture.api.joinResult = { contacted: 2, error: "" };
  const client = await connect(fixture.port, { authKey: "secret" });
  const all = await client.members();
  expect(all).toEqual(
    fixture.api.memberList.map((entry) => ({
      ...entry,
      address: { ...entry.address, ip: Buffer.from(entry.address.ip) },
    })),
  );
  const filter = { name: "a", status: "alive", tags: new Map([["role", "w.*"]]) };
  expect(await client.members(filter)).toEqual([all[0]]);
  expect(await client.join(["x", "y"], true)).toBe(2);
  expect(await client.stats()).toEqual(fixture.api.statsSections);
  await client.setTags(new Map([["k", "v"]]), ["d"]);
  await client.forceLeave("b", true);
  await client.userEvent("deploy", Buffer.from("p"), true);
  await client.leave();
  expect(fixture.api.calls).toEqual([
    'membersFiltered a alive [["role","w.*"]]',
    "join x y true",
    'setTags [["k","v"]] ["d"]',
    "forceLeave b true",
    "userEvent deploy 70 true",
    "leave",
  ]);
});

test("multiplexes streams, the monitor and query responses on one connection", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.backlog = ["old"];
  const client = await connect(fixture.port);
  const events: RpcEvent[] = [];
  const lines: string[] = [];
  const seq = await client.stream("*", (event) => events.push(event));
  await client.monitor("info", (line) => lines.push(line));
  fixture.api.log("new");
  fixture.api.emit({ kind: "member", event: "member-failed", members: [createMember("a")] });
  const payload = Buffer.from("p");
  fixture.api.emit({ kind: "user", ltime: 2 ** 35, name: "u", payload, coalesce: false });
  fixture.api.emit({ kind: "query", id: 9, ltime: 3, name: "q", payload, expiresIn: 60_000 });
  await eventually("the records to come", () => events.length === 3 && lines.length === 2);
  expect(lines).toEqual(["old", "new"]);
  expect(events).toMatchObject([
    { kind: "member", event: "member-failed", members: [{ name: "a" }] },
    { kind: "user", ltime: 2 ** 35, name: "u", payload, coalesce: false },
    { kind: "query", id: 1, ltime: 3, name: "q", payload },
  ]);
  await client.respond(1, Buffer.from("r"));
  expect(fixture.api.calls).toEqual(["respond 9 72"]);
  await client.stop(seq);
  fixture.api.emit({ kind: "member", event: "member-join", members: [] });
  await client.members();
  expect(events).toHaveLength(3);
});

describe("RpcClient.query", () => {
  test("delivers a query's acks and responses and resolves its done promise when the query ends", async () => {
    const fixture = await TestRpcServer.start();
    const client = await connect(fixture.port);
    const replies: RpcQueryReply[] = [];
    const params: RpcQueryParams = {
      name: "load",
      payload: Buffer.from("p"),
      filterNodes: ["a"],
      filterTags: new Map([["role", "w"]]),
      requestAck: true,
      relayFactor: 3,
      timeout: 8_000_000.5,
    };
    const { done } = await client.query(params, (reply) => replies.push(reply));
    const [query] = fixture.api.runningQueries;
    expect(query?.params).toEqual(params);
    const payload = Buffer.from("1");
    query?.listener({ kind: "ack", from: "a" });
    query?.listener({ kind: "response", from: "a", payload });
    await eventually("the answers", () => replies.length === 2);
    expect(replies).toEqual([
      { kind: "ack", from: "a" },
      { kind: "response", from: "a", payload },
    ]);
    query?.listener({ kind: "done" });
    await done;
    expect(await client.members()).toEqual([]);
  });

  test("delivers query replies that arrive immediately after the query is accepted", async () => {
    const fixture = await TestRpcServer.start();
    fixture.api.replies = [{ kind: "ack", from: "a" }, { kind: "done" }];
    const client = await connect(fixture.port);
    const replies: RpcQueryReply[] = [];
    await (await client.query(queryParams, (reply) => replies.push(reply))).done;
    expect(replies).toEqual([{ kind: "ack", from: "a" }]);
  });

  test("ends a query on the agent when the client calls stop", async () => {
    const fixture = await TestRpcServer.start();
    const client = await connect(fixture.port);
    const { done, stop } = await client.query(queryParams, () => {});
    await stop();
    await done;
    expect(fixture.api.runningQueries).toEqual([]);
  });

  test("rejects a query that the agent refuses and keeps the connection usable", async () => {
    const fixture = await TestRpcServer.start();
    fixture.api.failure = "query exceeds limit of 1024 bytes";
    const client = await connect(fixture.port);
    await expect(client.query(queryParams, () => {})).rejects.toThrow(/^query exceeds limit/);
    expect(await client.members()).toEqual([]);
  });

  test.for([
    { timeout: undefined, timeouts: { ...shortTimeouts, answer: 10_000 } },
    { timeout: 1, timeouts: { ...shortTimeouts, answer: 2_000, cluster: 10_000 } },
  ])(
    "rejects the done promise with a timeout error if the agent never finishes the query (query timeout: $timeout)",
    async ({ timeout, timeouts }) => {
      const port = await fakeAgent((socket) =>
        socket.write(packMsgpackValues({ Error: "", Seq: 2 })),
      );
      const client = await connect(port, { timeouts });
      const { done } = await client.query({ ...queryParams, timeout }, () => {});
      await expect(done).rejects.toThrow("timed out waiting for the agent to finish the query");
    },
  );

  test("rejects a query's done promise when the connection closes", async () => {
    const fixture = await TestRpcServer.start();
    const client = await connect(fixture.port);
    const { done } = await client.query(queryParams, () => {});
    await fixture.server.close();
    await expect(done).rejects.toThrow(/^connection closed by the agent$/);
  });

  test.for([
    { record: { Type: "ack", From: "", Payload: null }, answers: 0 },
    { record: { Type: "response", From: "", Payload: null }, answers: 0 },
    { record: { Type: "response", From: "a" }, answers: 1 },
  ])(
    "invokes the reply callback $answers times for the query record $record",
    async ({ record, answers }) => {
      const header = { Error: "", Seq: 2 };
      const last = { Type: "done", From: "", Payload: null };
      const port = await fakeAgent((socket) => {
        socket.write(packMsgpackValues(header, header, record, header, last));
      });
      const replies: RpcQueryReply[] = [];
      const client = await connect(port);
      await (await client.query(queryParams, (reply) => replies.push(reply))).done;
      expect(replies).toHaveLength(answers);
    },
  );

  test("rejects a query's done promise when a record has an unknown type", async () => {
    const header = { Error: "", Seq: 2 };
    const port = await fakeAgent((socket) => {
      socket.write(packMsgpackValues(header, header, { Type: "nack", From: "a" }));
    });
    const client = await connect(port);
    const { done } = await client.query(queryParams, () => {});
    await expect(done).rejects.toThrow('unknown query record type "nack"');
  });
});

test("returns the per-node results of a key operation even if the operation failed", async () => {
  const fixture = await TestRpcServer.start();
  const client = await connect(fixture.port);
  fixture.api.report = {
    messages: new Map([["a", "no"]]),
    keys: new Map([["k", 300]]),
    numNodes: 3,
    numResponses: 2,
    numErrors: 1,
    error: "1/3 nodes reported failure",
  };
  expect(await client.keys("list")).toEqual(fixture.api.report);
  const change = { ...fixture.api.report, keys: new Map() };
  expect(await client.keys("install", "a")).toEqual(change);
  expect(await client.keys("use", "b")).toEqual(change);
  fixture.api.report = { ...fixture.api.report, error: undefined };
  expect(await client.keys("remove", "c")).toEqual({ ...change, error: undefined });
  expect(fixture.api.calls).toEqual([
    "keys list ",
    "keys install a",
    "keys use b",
    "keys remove c",
  ]);
});

test("rejects a key operation whose response contains no results", async () => {
  const fixture = await TestRpcServer.start({ authKey: "secret" });
  const client = await connect(fixture.port);
  await expect(client.keys("list")).rejects.toThrow(/^Authentication required$/);
  await expect(client.keys("use", "a")).rejects.toThrow(/^Authentication required$/);
});

test("round-trips a coordinate without loss of precision", async () => {
  const fixture = await TestRpcServer.start();
  const coordinate = { adjustment: -1e-300, error: 1, height: 1e-5, vec: [0, 0.1 + 0.2, -3] };
  fixture.api.coordinates.set("a", coordinate);
  const client = await connect(fixture.port);
  expect(await client.coordinate("a")).toEqual(coordinate);
  expect(await client.coordinate("b")).toBeUndefined();
});

test.for([
  { Coord: null, Ok: true },
  { Coord: { Adjustment: 0, Error: 0, Height: 0, Vec: null }, Ok: true },
  { Coord: { Adjustment: "x", Error: 0, Height: 0, Vec: [1] }, Ok: true },
])("rejects the malformed coordinate %j", async (body) => {
  const port = await fakeAgent((socket) => {
    socket.write(packMsgpackValues({ Error: "", Seq: 2 }, body));
  });
  const client = await connect(port);
  await expect(client.coordinate("a")).rejects.toThrow("invalid response from the agent");
});

test.for([
  {
    failed: "the connection",
    open: false,
    error: /^dial tcp 127\.0\.0\.1:\d+: connect: connection refused$/,
  },
  { failed: "authentication", open: true, error: /^Invalid authentication token$/ },
])(
  "reports a failure of $failed with the same message as Serf's client",
  async ({ open, error }) => {
    const fixture = await TestRpcServer.start({ authKey: "secret" });
    if (!open) await fixture.server.close();
    const attempt = connect(fixture.port, { authKey: "wrong" });
    await expect(attempt).rejects.toThrow(OperatorError);
    await expect(attempt).rejects.toThrow(error);
  },
);

test("reports an unknown host with the same message as Serf's client", async () => {
  // The label is too long for DNS, so the lookup fails without a network request.
  const host = `${"x".repeat(64)}.invalid`;
  const attempt = RpcClient.connect({ host, port: 1, authKey: "" });
  await expect(attempt).rejects.toThrow(`dial tcp: lookup ${host}: no such host`);
});

test("rejects with the agent's error message and keeps the connection open", async () => {
  const fixture = await TestRpcServer.start({ authKey: "secret" });
  const client = await connect(fixture.port);
  await expect(client.members()).rejects.toThrow(/^Authentication required$/);
  await expect(client.join(["x"], false)).rejects.toThrow(/^Authentication required$/);
  await expect(client.stream("*", () => {})).rejects.toThrow(/^Authentication required$/);
  const open = await TestRpcServer.start();
  const otherClient = await connect(open.port);
  open.api.joinResult = { contacted: 0, error: "2 errors occurred:\n\t* x\n\t* y\n\n" };
  await expect(otherClient.join(["x", "y"], false)).rejects.toThrow("2 errors occurred:");
  await expect(otherClient.monitor("loud", () => {})).rejects.toThrow("Unknown log level: LOUD");
  expect(await otherClient.members()).toEqual([]);
});

test.for([
  { at: "the handshake response", greeting: false },
  { at: "a response", greeting: true },
])("times out if the agent never sends $at", async ({ greeting: answersHandshake }) => {
  const port = await fakeAgent(() => {}, answersHandshake);
  const attempt = connect(port, { timeouts: shortTimeouts }).then((client) => client.members());
  await expect(attempt).rejects.toThrow("no response from the agent within 40ms");
});

test.for<{ command: string; call: (client: RpcClient) => Promise<unknown>; timeout: string }>([
  { command: "members", call: (client) => client.members(), timeout: "500ms" },
  { command: "join", call: (client) => client.join(["a", "b"], false), timeout: "180ms" },
  { command: "leave", call: (client) => client.leave(), timeout: "60ms" },
  { command: "force-leave", call: (client) => client.forceLeave("a", true), timeout: "60ms" },
  { command: "tags", call: (client) => client.setTags(new Map(), ["a"]), timeout: "60ms" },
  { command: "info", call: (client) => client.stats(), timeout: "500ms" },
  { command: "query", call: (client) => client.query(queryParams, () => {}), timeout: "500ms" },
  { command: "install-key", call: (client) => client.keys("install", "a"), timeout: "60ms" },
  { command: "list-keys", call: (client) => client.keys("list"), timeout: "60ms" },
  { command: "get-coordinate", call: (client) => client.coordinate("a"), timeout: "500ms" },
])("times out if the agent never responds to $command", async ({ call, timeout }) => {
  const port = await fakeAgent(() => {});
  const timeouts = { ...shortTimeouts, answer: 500, cluster: 60 };
  const client = await withoutTimeouts(() => connect(port, { timeouts }));
  await expect(call(client)).rejects.toThrow(`no response from the agent within ${timeout}`);
});

test("rejects an introspection request without sending it when connected to a Serf agent", async () => {
  const fixture = await TestRpcServer.start();
  fixture.api.topics = undefined;
  const client = await connect(fixture.port);
  await expect(client.ask("self", {})).rejects.toThrow(UnknownIntrospectionMethodError);
  expect(fixture.api.calls).toEqual([]);
  expect(await client.members()).toEqual([]);
});

test("rejects an introspection request if the agent responds with 'Unsupported command'", async () => {
  const port = await fakeAgent((socket) => {
    socket.write(packMsgpackValues({ Error: "", Seq: 2 }, { runtime: { version: "v20.19.0" } }));
    socket.once("data", () =>
      socket.end(packMsgpackValues({ Error: "Unsupported command", Seq: 3 })),
    );
  });
  const client = await connect(port);
  await expect(client.ask("self", {})).rejects.toThrow(UnknownIntrospectionMethodError);
});

test("closes the connection if the agent stalls in the middle of a record", async () => {
  let agentSocket: Socket | undefined;
  const port = await fakeAgent((socket) => {
    agentSocket = socket;
    socket.write(packMsgpackValues({ Error: "", Seq: 2 }));
  });
  const client = await withoutTimeouts(() => connect(port, { timeouts: shortTimeouts }));
  await withoutTimeouts(() => client.monitor("info", () => {}));
  agentSocket?.write(packMsgpackValues({ Error: "", Seq: 2 }, { Log: "half" }).subarray(0, 20));
  expect(await client.closed).toBe("incomplete response from the agent");
  await expect(client.members()).rejects.toThrow("incomplete response from the agent");
});

test.for([
  {
    sent: "a response with an unknown sequence number",
    bytes: packMsgpackValues({ Error: "", Seq: 9 }),
    error: "unexpected sequence number 9",
  },
  { sent: "a header that is not a map", bytes: packMsgpackValues([1]), error: "expected a map" },
  {
    sent: "a MessagePack extension",
    bytes: Buffer.from("d40000", "hex"),
    error: "unsupported MessagePack type",
  },
  {
    sent: "an oversized length prefix",
    bytes: Buffer.from("dbffffffff", "hex"),
    error: "exceeds the limit",
  },
  {
    sent: "a body of the wrong type",
    bytes: packMsgpackValues({ Error: "", Seq: 2 }, { Members: 5 }),
    error: "Members: expected a list",
  },
  { sent: "nothing before closing", bytes: undefined, error: "connection closed by the agent" },
  {
    sent: "an error without a body and then disconnects",
    bytes: packMsgpackValues({ Error: "Handshake required", Seq: 2 }),
    error: "Handshake required",
  },
])("rejects the request if the agent sends $sent", async ({ bytes, error }) => {
  const port = await fakeAgent((socket) => {
    if (bytes !== undefined) socket.write(bytes);
    socket.end();
  });
  const client = await connect(port);
  await expect(client.members()).rejects.toThrow(error);
});

test("rejects a pending request when the client is closed", async () => {
  const port = await fakeAgent(() => {});
  const client = await connect(port);
  const pending = client.members();
  client.close();
  await expect(pending).rejects.toThrow("connection closed");
  expect(await client.closed).toBe("connection closed");
});
