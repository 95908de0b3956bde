import { expect, onTestFinished, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { HttpServer } from "../../../src/http/server.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { formatGetRequest, RawHttpClient } from "../../support/http/raw-client.ts";
import {
  type HttpFixture,
  ScriptedHost,
  startHttpFixture,
} from "../../support/http/scripted-host.ts";

function parseErrorCode(text: string): string {
  const { error } = JSON.parse(text.slice(text.indexOf("\r\n\r\n"))) as { error: { code: string } };
  return error.code;
}

async function expectServerHealthy({ url }: HttpFixture): Promise<void> {
  expect((await fetch(`${url}/v1/members`)).status).toBe(200);
}

test.for([
  { label: "garbage", sent: "\x16\x03\x01\x02garbage\r\n\r\n" },
  { label: "another protocol", sent: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" },
  { label: "no host", sent: "GET /healthz HTTP/1.1\r\n\r\n" },
  {
    label: "two lengths",
    sent: formatGetRequest("/", "Content-Length: 1\r\nContent-Length: 2\r\n"),
  },
  {
    label: "a smuggled request",
    sent: formatGetRequest("/", "Content-Length: 4\r\nTransfer-Encoding: chunked\r\n"),
  },
  { label: "a header with a newline", sent: formatGetRequest("/", "X: a\n b\x00\r\n") },
  { label: "an invalid Host header", sent: "GET / HTTP/1.1\r\nHost: a b/c?\r\n\r\n" },
  { label: "an invalid request target", sent: "GET http:// HTTP/1.1\r\nHost: localhost\r\n\r\n" },
])("rejects $label and keeps serving other clients", async ({ sent }) => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  client.send(sent);
  await eventually(
    "the request is rejected",
    () => client.socket.closed || client.statuses.length > 0,
    {
      interval: 5,
    },
  );
  for (const status of client.statuses) expect([400, 403]).toContain(status);
  await expectServerHealthy(fixture);
  expect(fixture.host.log.messagesAt("error")).toEqual([]);
});

test.for([
  { label: "host", sent: "GET / HTTP/1.1\r\nHost: a b/c?\r\nConnection: close\r\n\r\n" },
  {
    label: "target",
    sent: "GET http:// HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n",
  },
])("rejects an invalid $label with a JSON 400 error", async ({ sent }) => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  client.send(sent);
  await client.closed;
  expect(client.statuses).toEqual([400]);
  expect(parseErrorCode(client.text)).toBe("bad_request");
});

test("rejects oversized headers with a JSON 431 error", async () => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  client.send(formatGetRequest("/healthz", `X: ${"x".repeat(20_000)}\r\n`));
  await client.closed;
  expect(client.statuses).toEqual([431]);
  expect(parseErrorCode(client.text)).toBe("headers_too_large");
  await expectServerHealthy(fixture);
});

test("responds 408 to incomplete headers or an incomplete body", async () => {
  const fixture = await startHttpFixture({ headersTimeout: 200, requestTimeout: 400 });
  const [halfHeader, halfBody] = [
    await RawHttpClient.open(fixture.address),
    await RawHttpClient.open(fixture.address),
  ];
  halfHeader.send("GET /healthz HTTP/1.1\r\nHost: loc");
  const headers =
    "Authorization: Bearer right\r\nContent-Type: application/json\r\nContent-Length: 90\r\n";
  halfBody.send(formatGetRequest("/v1/event", headers).replace("GET", "POST"));
  halfBody.send('{"name":');
  await Promise.all([halfHeader.closed, halfBody.closed]);
  expect([halfHeader.statuses, halfBody.statuses]).toEqual([[408], [408]]);
  expect(fixture.host.api.calls).toEqual([]);
});

test.for([
  {
    framing: "a chunked body",
    header: "Transfer-Encoding: chunked\r\n",
    body: '8\r\n{"name":\r\n9\r\n"deploy"}\r\n0\r\n\r\n',
    status: 200,
    calls: 1,
  },
  { framing: "neither a body nor a length", header: "", body: "", status: 400, calls: 0 },
])("responds $status to a POST with $framing", async ({ header, body, status, calls }) => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  const headers = `Authorization: Bearer right\r\nContent-Type: application/json\r\n${header}`;
  client.send(formatGetRequest("/v1/event", headers).replace("GET", "POST") + body);
  await client.waitForResponses();
  expect(client.statuses).toEqual([status]);
  expect(fixture.host.api.calls).toHaveLength(calls);
});

test.for([
  { header: "Content-Length: 90", body: '{"name":' },
  { header: "Transfer-Encoding: chunked", body: '8\r\n{"name":\r\n' },
])(
  "neither logs an error nor counts a response if a client hangs up during a body with $header",
  async ({ header, body }) => {
    const fixture = await startHttpFixture();
    const { host, server } = fixture;
    const client = await RawHttpClient.open(fixture.address);
    const headers = `Authorization: Bearer right\r\nContent-Type: application/json\r\n${header}\r\n`;
    client.send(formatGetRequest("/v1/event", headers).replace("GET", "POST") + body);
    await eventually("the body is being read", () => host.log.messagesAt("info").length > 0);
    client.socket.destroy();
    await eventually("the connection has closed", () => server.stats.connections === 0);
    await expectServerHealthy(fixture);
    expect(host.log.messagesAt("error")).toEqual([]);
    await eventually("the last response is counted", () => "2xx" in server.stats.answers);
    expect(server.stats.answers).toEqual({ "2xx": 1 });
  },
);

test("responds 413 to a chunked body that exceeds the limit", async () => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  const headers =
    "Authorization: Bearer right\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n";
  client.send(formatGetRequest("/v1/event", headers).replace("GET", "POST"));
  const chunk = `2000\r\n${"x".repeat(0x2000)}\r\n`;
  for (let count = 0; count < 12; count += 1) client.send(chunk);
  await client.waitForResponses();
  expect(client.statuses).toEqual([413]);
  await expectServerHealthy(fixture);
});

test("responds to pipelined requests in order", async () => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  client.send(
    formatGetRequest("/healthz") + formatGetRequest("/nothing") + formatGetRequest("/v1/self"),
  );
  await client.waitForResponses(3);
  expect(client.statuses).toEqual([200, 404, 200]);
});

test("yields to the event loop between queued requests", async () => {
  const fixture = await startHttpFixture();
  let iterations = 0;
  const tick = (): void => {
    iterations += 1;
    timer = setImmediate(tick);
  };
  let timer = setImmediate(tick);
  const clients = await Promise.all(
    Array.from({ length: 10 }, () => RawHttpClient.open(fixture.address)),
  );
  await expectServerHealthy(fixture);
  iterations = 0;
  for (const client of clients) client.send(formatGetRequest("/v1/members").repeat(10));
  await Promise.all(clients.map((client) => client.waitForResponses(10)));
  clearImmediate(timer);
  expect(iterations).toBeGreaterThanOrEqual(99);
});

test("disconnects a client that exceeds the pipelining limit", async () => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  client.send(formatGetRequest("/v1/members").repeat(5_000));
  await client.closed;
  expect(fixture.server.stats.connections).toBe(0);
  await expectServerHealthy(fixture);
});

test("cancels a query and releases the connection when the client disconnects", async () => {
  const fixture = await startHttpFixture();
  const client = await RawHttpClient.open(fixture.address);
  const body = '{"name":"load","timeoutMillis":60000}';
  const headers = `Authorization: Bearer right\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n`;
  client.send(formatGetRequest("/v1/query", headers).replace("GET", "POST") + body);
  const { api } = fixture.host;
  await eventually("the query starts", () => api.runningQueries.length === 1, { interval: 5 });
  client.socket.destroy();
  await eventually("the query ends", () => api.runningQueries.length === 0, { interval: 5 });
  await eventually("the connection is released", () => fixture.server.stats.connections === 0, {
    interval: 5,
  });
  expect(fixture.host.log.messagesAt("error")).toEqual([]);
});

/** Makes the `/v1/chronicle` response larger than the socket buffers. */
function useLargeHistory({ host }: HttpFixture): void {
  host.api.history = Array.from({ length: 20_000 }, (_, seq) => ({
    seq,
    at: 0,
    deed: { kind: "leaving", node: "x".repeat(400) },
  }));
}

test("disconnects a client that does not read its response", async () => {
  const fixture = await startHttpFixture({ idleTimeout: 200 });
  useLargeHistory(fixture);
  const client = await RawHttpClient.open(fixture.address);
  client.send(formatGetRequest("/v1/chronicle"));
  client.socket.pause();
  await eventually("the connection is open", () => fixture.server.stats.connections === 1, {
    interval: 5,
  });
  await eventually("the client is disconnected", () => fixture.server.stats.connections === 0, {
    interval: 5,
  });
});

test("responds 503 to everything but health checks while the buffered response bytes exceed the limit", async () => {
  const fixture = await startHttpFixture({ unsentBytes: 10_000_000 });
  useLargeHistory(fixture);
  const clients: RawHttpClient[] = [];
  for (let count = 0; count < 4; count += 1) {
    const client = await RawHttpClient.open(fixture.address);
    client.send(formatGetRequest("/v1/chronicle"));
    client.socket.pause();
    clients.push(client);
  }
  const status = async (path: string): Promise<number> => (await fetch(fixture.url + path)).status;
  await eventually(
    "further requests are rejected",
    async () => (await status("/v1/members")) === 503,
  );
  expect([await status("/healthz"), await status("/readyz")]).toEqual([200, 200]);
  for (const { socket } of clients) socket.destroy();
  await eventually(
    "the unread responses are released",
    async () => (await status("/v1/members")) === 200,
  );
});

test("does not count a response to a disconnected client towards the limit on unsent bytes", async () => {
  const fixture = await startHttpFixture({ unsentBytes: 10_000 });
  const { api } = fixture.host;
  api.onQuery = () => [{ kind: "response", from: "web1", payload: Buffer.alloc(20_000, "x") }];
  const client = await RawHttpClient.open(fixture.address);
  const body = '{"name":"load"}';
  const headers = `Host: localhost\r\nAuthorization: Bearer right\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  client.send(`POST /v1/query HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
  await eventually("the query runs", () => api.runningQueries.length === 1, { interval: 5 });
  client.socket.destroy();
  await eventually("the query ends", () => api.runningQueries.length === 0, { interval: 5 });
  await expectServerHealthy(fixture);
});

test("at the connection limit, evicts an idle connection, or rejects the new connection if none is idle", async () => {
  const fixture = await startHttpFixture({ connections: 3 });
  const clients = await Promise.all([1, 2, 3].map(() => RawHttpClient.open(fixture.address)));
  const [idle, ...readers] = clients as [RawHttpClient, RawHttpClient, RawHttpClient];
  for (const reader of readers) {
    reader.send(formatGetRequest("/v1/events"));
    await eventually("the stream has opened", () => reader.text.includes("retry: "), {
      interval: 5,
    });
  }
  const third = await RawHttpClient.open(fixture.address);
  third.send(formatGetRequest("/v1/events"));
  await eventually("the stream has opened", () => third.text.includes("retry: "), { interval: 5 });
  await idle.closed;
  const rejected = await RawHttpClient.open(fixture.address);
  rejected.send(formatGetRequest("/healthz"));
  await rejected.closed;
  expect(rejected.text).toBe("");
  expect(fixture.host.log.messagesAt("warn")).toEqual([
    "too many http clients, closing idle connections",
  ]);
});

test("evicts the least recently active idle connection", async () => {
  const fixture = await startHttpFixture({ connections: 2 });
  const active = await RawHttpClient.open(fixture.address);
  const silent = await RawHttpClient.open(fixture.address);
  active.send(formatGetRequest("/healthz"));
  await eventually("it is answered", () => active.statuses.length === 1, { interval: 5 });
  await RawHttpClient.open(fixture.address);
  await silent.closed;
  active.send(formatGetRequest("/healthz"));
  await eventually("it is answered again", () => active.statuses.length === 2, { interval: 5 });
});

test("logs an internal error and hides its message from the client", async () => {
  const fixture = await startHttpFixture();
  fixture.host.api.error = new Error("the secret of line 7");
  const response = await fetch(`${fixture.url}/v1/self`);
  const text = await response.text();
  expect([response.status, text.includes("secret")]).toEqual([500, false]);
  expect(fixture.host.log.messagesAt("error")).toEqual(["http request failed"]);
});

test("responds 500 if the request handler fails to load and retries on the next request", async () => {
  const host = new ScriptedHost();
  let attempts = 0;
  const load = (): Promise<never> => {
    attempts += 1;
    return Promise.reject(new Error("Cannot find module app-ABC.js"));
  };
  const server = new HttpServer(host, 12, { load, limits: { closeTimeout: 50 } });
  onTestFinished(() => server.close());
  const address = await server.listen({ kind: "tcp", host: "127.0.0.1", port: 0 });
  for (const count of [1, 2]) {
    const response = await fetch(`http://${address}/healthz`);
    expect([response.status, attempts, host.log.messagesAt("error").length]).toEqual([
      500,
      count,
      count,
    ]);
  }
});

test.for(["__proto__", "constructor", "toString", "hasOwnProperty"])(
  "rejects a parameter or field named %s as unknown",
  async (name) => {
    const { url } = await startHttpFixture();
    const getResponse = await fetch(`${url}/v1/members?${name}=1`);
    const headers = { "content-type": "application/json", authorization: "Bearer right" };
    const body = `{"name":"x","${name}":1}`;
    const postResponse = await fetch(`${url}/v1/event`, { method: "POST", headers, body });
    expect([getResponse.status, postResponse.status]).toEqual([400, 400]);
  },
);

test("returns an OperatorError to the client as a 400", async () => {
  const fixture = await startHttpFixture();
  fixture.host.api.error = new OperatorError("Failed to compile regex for name: missing )");
  const response = await fetch(`${fixture.url}/v1/members?name=(`);
  expect([response.status, await response.json()]).toEqual([
    400,
    { error: { code: "bad_request", message: "Failed to compile regex for name: missing )" } },
  ]);
});

test("closing the server completes even if a client has sent only part of a request", async () => {
  const fixture = await startHttpFixture({ closeTimeout: 30 });
  const client = await RawHttpClient.open(fixture.address);
  client.send("GET / HTTP/1.1\r\nHost: loc");
  await fixture.server.close();
  await client.closed;
});
