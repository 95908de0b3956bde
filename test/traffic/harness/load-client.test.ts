import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { freshIp } from "../../support/harness/loopback.ts";
import type { ClientName, LoadOptions } from "../support/load-client.ts";
import type { LoadReport } from "../support/load-recorder.ts";
import { startLoad } from "./start-load.ts";

const body = "web1\n";
const okResponse = `HTTP/1.1 200 OK\r\ncontent-length: ${body.length}\r\n\r\n${body}`;

const respondWith = (status: number) => (socket: Socket) =>
  socket.end(`HTTP/1.1 ${status} no\r\ncontent-length: 0\r\n\r\n`);

async function listen(accept: (socket: Socket) => void): Promise<LoadOptions["target"]> {
  const server = createServer((socket) => accept(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
}

/**
 * Runs one client against a server that handles the first two requests with `serve`, and returns
 * the report.
 */
async function runAgainstServer(
  client: ClientName,
  serve: (socket: Socket, request: number) => void,
): Promise<LoadReport> {
  let requests = 0;
  const target = await listen((socket) => {
    socket.on("data", () => {
      requests += 1;
      if (requests > 2) socket.write(okResponse);
      else serve(socket, requests);
    });
  });
  const load = startLoad({ target, clients: { [client]: 1 }, rate: 100 });
  await load.waitForRequests(4);
  return await load.stop();
}

test.for<[string, ClientName, (socket: Socket, request: number) => void, object]>([
  ["a complete response is not a loss", "kept", (socket) => socket.write(okResponse), {}],
  [
    "a new connection that closes without a response",
    "fresh",
    (socket) => socket.end(),
    { "fresh read closed": 2 },
  ],
  [
    "a keep-alive connection that is reset on reuse",
    "kept",
    (socket, request) => (request === 1 ? socket.write(okResponse) : socket.resetAndDestroy()),
    { "kept reused read ECONNRESET": 1 },
  ],
  [
    "a truncated response",
    "fresh",
    (socket, request) =>
      request === 1 ? socket.write(okResponse) : socket.end(okResponse.slice(0, -2)),
    { "fresh cut closed after 3 of 5 bytes": 1 },
  ],
  ["a non-200 response", "fresh", respondWith(503), { "fresh status status 503": 2 }],
])("classifies the request outcome: %s", async ([, client, serve, losses]) => {
  expect((await runAgainstServer(client, serve)).losses).toEqual(losses);
});

test("reports a timeout when the server never responds", async () => {
  const load = startLoad({
    target: await listen((socket) => socket.resume()),
    clients: { post: 1 },
    requestTimeout: 200,
  });
  await load.waitForRequests(1);
  expect(Object.keys((await load.stop()).losses)).toEqual(["post timeout no response in 200 ms"]);
});

test("does not count an idle keep-alive connection closed by the server as a loss", async () => {
  const report = await runAgainstServer("kept", (socket) => socket.end(okResponse));
  expect(report.losses).toEqual({});
  expect(report.closedIdle).toBe(2);
});

test.for<[ClientName, string, (socket: Socket) => void, object]>([
  ["idle", "closed", (socket) => socket.end(), {}],
  ["preconnect", "closed", (socket) => socket.end(), {}],
  ["preconnect", "given a 408", respondWith(408), {}],
  ["idle", "given a 503", respondWith(503), { "idle status status 503": 1 }],
  ["preconnect", "given a 503", respondWith(503), { "preconnect status status 503": 1 }],
])(
  "the %s browser's waiting connection is %s at the request",
  async ([client, , serve, losses]) => {
    // An idle connection has had one request, whereas an unused one has had none.
    const affected = client === "idle" ? 2 : 1;
    let requests = 0;
    const target = await listen((socket) =>
      socket.on("data", () => (++requests === affected ? serve(socket) : socket.write(okResponse))),
    );
    const load = startLoad({ target, clients: { [client]: 1 } });
    await load.waitForRequests(affected);
    expect(await load.stop()).toMatchObject({ total: affected });
    expect(load.report().losses).toEqual(losses);
  },
);

test("reports a connect failure for every request to a closed port", async () => {
  const load = startLoad({ target: { host: freshIp(), port: 1 }, clients: { kept: 1 } });
  await load.waitForRequests(3);
  const { losses, succeeded } = await load.stop();
  expect(Object.keys(losses)).toEqual(["kept connect ECONNREFUSED"]);
  expect(succeeded).toBe(0);
});

test("reads the server name from a chunked response body", async () => {
  const chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nweb2\n\r\n0\r\n\r\n";
  const startedAt = performance.now();
  const { servers, latency } = await runAgainstServer("kept", (socket) => socket.write(chunked));
  expect(servers.web2).toMatchObject({ count: 2 });
  expect(servers.web1?.firstResponseAt).toBeGreaterThan(servers.web2?.firstResponseAt ?? startedAt);
  expect(latency.kept?.p50).toBeGreaterThan(0);
});
