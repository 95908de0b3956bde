import { existsSync, renameSync, statSync, writeFileSync } from "node:fs";
import { type IncomingHttpHeaders, request } from "node:http";
import { createServer } from "node:net";
import { hostname } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { isAllowedHost } from "../../../src/http/request-guards.ts";
import { HttpServer } from "../../../src/http/server.ts";
import { ScriptedHost, startHttpFixture } from "../../support/http/scripted-host.ts";
import { tempDir } from "../../support/temp-dir.ts";

interface TestResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: { readonly error?: { readonly code: string; readonly hint?: string } };
}

/** Sends a request with node:http, because `fetch` does not allow overriding the Host header. */
function send(
  target: { readonly port: number } | { readonly socketPath: string },
  options: {
    readonly method?: string;
    readonly path?: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: string;
  } = {},
): Promise<TestResponse> {
  const { body, headers, method = "GET", path = "/healthz" } = options;
  return new Promise((resolve, reject) => {
    const clientRequest = request(
      { host: "127.0.0.1", ...target, method, path, headers },
      (response) => {
        let text = "";
        response.setEncoding("utf8");
        response.on("data", (chunk: string) => {
          text += chunk;
        });
        response.on("end", () =>
          resolve({
            status: response.statusCode ?? 0,
            headers: response.headers,
            body: text === "" ? {} : JSON.parse(text),
          }),
        );
      },
    );
    clientRequest.on("error", reject);
    clientRequest.end(body);
  });
}

function parsePort(address: string): { readonly port: number } {
  return { port: Number(address.split(":").at(-1)) };
}

const event = { method: "POST", path: "/v1/event", body: '{"name":"deploy"}' };
const json = { "content-type": "application/json" };

test.for([
  "localhost",
  "LOCALHOST:7380",
  "x.localhost",
  "127.0.0.1",
  "127.9.9.9:1",
  "[::1]:80",
  hostname(),
])("accepts the local Host header %s", async (host) => {
  const { address } = await startHttpFixture();
  expect((await send(parsePort(address), { headers: { host } })).status).toBe(200);
});

test.for([
  "rebound.example",
  "127.0.0.1.example",
  "localhost.example:7380",
  "10.0.0.1",
  "[fe80::1]",
])("rejects the Host header '%s' on loopback to prevent DNS rebinding", async (host) => {
  const { address } = await startHttpFixture();
  const { body, status } = await send(parsePort(address), { headers: { host } });
  expect([status, body.error?.code]).toEqual([403, "forbidden"]);
});

test("accepts a Host header that is configured as allowed", async () => {
  const host = new ScriptedHost();
  host.allowedHosts = ["Status.example"];
  const { address } = await startHttpFixture({}, host);
  const headers = { host: "status.example:80" };
  expect((await send(parsePort(address), { headers })).status).toBe(200);
});

describe("Host check on a non-loopback address", () => {
  const isAllowed = (headers: IncomingHttpHeaders, allowedHosts: readonly string[] = []): boolean =>
    isAllowedHost({ headers, socket: { localAddress: "10.0.0.5" } }, allowedHosts);
  const browser = { "accept-language": "en" };

  test.for([
    "10.0.0.5:7380",
    "[fd00::5]:7380",
    "localhost:7380",
    "gossipd",
    "raspberry.local",
    hostname(),
  ])("accepts a browser request for %s", (host) => {
    expect(isAllowed({ ...browser, host })).toBe(true);
  });

  test("rejects a browser request for a public hostname unless it is allowed", () => {
    const host = "rebound.example:7380";
    expect(isAllowed({ ...browser, host })).toBe(false);
    expect(isAllowed({ "accept-language": "", host })).toBe(false);
    expect(isAllowed({ ...browser, host }, ["rebound.example"])).toBe(true);
  });

  test("accepts any hostname from non-browser clients", () => {
    const host = "lb1.prod.example:7380";
    expect(isAllowed({ host, "user-agent": "Prometheus/2.42.0" })).toBe(true);
    expect(isAllowed({ host, "accept-language": "*", "sec-fetch-mode": "cors" })).toBe(true);
    expect(isAllowed({})).toBe(true);
  });
});

test("rejects cross-site stream requests and sends no CORS headers", async () => {
  const { address } = await startHttpFixture();
  const headers = { "sec-fetch-site": "cross-site", "sec-fetch-mode": "cors", origin: "http://x" };
  const streamResponse = await send(parsePort(address), { path: "/v1/events", headers });
  expect(streamResponse.status).toBe(403);
  const read = await send(parsePort(address), { headers: { origin: "http://x.example" } });
  expect(Object.keys(read.headers).filter((name) => name.startsWith("access-control"))).toEqual([]);
  expect(read.headers["cross-origin-resource-policy"]).toBe("same-origin");
});

test("allows cross-site navigation", async () => {
  const { address } = await startHttpFixture();
  const headers = { "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate" };
  expect((await send(parsePort(address), { headers })).status).toBe(200);
});

test.for([
  { sent: undefined, status: 401 },
  { sent: "Bearer wrong", status: 401 },
  { sent: "Bearer right2", status: 401 },
  { sent: "Basic right", status: 401 },
  { sent: "right", status: 401 },
  { sent: "Bearer right", status: 200 },
  { sent: "bearer  right", status: 200 },
])("POST /v1/event with Authorization $sent responds $status", async ({ sent, status }) => {
  const { address, host } = await startHttpFixture();
  const headers = sent === undefined ? json : { ...json, authorization: sent };
  const response = await send(parsePort(address), { ...event, headers });
  expect(response.status).toBe(status);
  expect(host.api.calls.length).toBe(status === 200 ? 1 : 0);
  if (status === 401) expect(response.headers["www-authenticate"]).toMatch(/^Bearer/);
});

test("rejects write requests over TCP with a hint when no token is configured", async () => {
  const host = new ScriptedHost();
  host.token = "";
  const { address } = await startHttpFixture({}, host);
  const headers = { ...json, authorization: "Bearer " };
  const { body, status } = await send(parsePort(address), { ...event, headers });
  expect([status, body.error?.code]).toEqual([403, "forbidden"]);
  expect(body.error?.hint).toMatch(/http_token.*Unix socket/);
  expect(host.api.calls).toEqual([]);
});

async function listenOnSocket(path: string, host = new ScriptedHost()): Promise<HttpServer> {
  const server = new HttpServer(host, 12, { limits: { closeTimeout: 50 } });
  onTestFinished(() => server.close());
  expect(await server.listen({ kind: "unix", path })).toBe(`unix:${path}`);
  return server;
}

test("allows writes over the Unix socket without a token and with any Host header", async () => {
  const host = new ScriptedHost();
  const socketPath = join(tempDir(), "http.sock");
  await listenOnSocket(socketPath, host);
  expect(statSync(socketPath).mode & 0o777).toBe(0o600);
  const headers = { ...json, host: "anything" };
  expect((await send({ socketPath }, { ...event, headers })).status).toBe(200);
  expect(host.api.calls).toHaveLength(1);
});

test("removes the Unix socket on close", async () => {
  const path = join(tempDir(), "http.sock");
  const server = await listenOnSocket(path);
  await server.close();
  expect(existsSync(path)).toBe(false);
});

test("replaces a stale Unix socket left by a killed process", async () => {
  const path = join(tempDir(), "http.sock");
  // Leave a socket file without a listener behind, as SIGKILL would.
  const before = createServer().listen(path);
  await new Promise((resolve) => before.once("listening", resolve));
  const hidden = `${path}.hidden`;
  renameSync(path, hidden);
  await new Promise((resolve) => before.close(resolve));
  renameSync(hidden, path);
  await listenOnSocket(path);
  expect((await send({ socketPath: path })).status).toBe(200);
});

test("does not replace a regular file or an in-use Unix socket at the socket path", async () => {
  const path = join(tempDir({ file: "mine" }), "http.sock");
  await listenOnSocket(path);
  const second = new HttpServer(new ScriptedHost(), 12);
  onTestFinished(() => second.close());
  await expect(second.listen({ kind: "unix", path })).rejects.toThrow("in use by another process");
  const file = join(tempDir({ file: "mine" }), "file");
  writeFileSync(file, "mine");
  await expect(second.listen({ kind: "unix", path: file })).rejects.toThrow("not a socket");
});

test("names the address in the error when the port is in use", async () => {
  const { address } = await startHttpFixture();
  const second = new HttpServer(new ScriptedHost(), 12);
  onTestFinished(() => second.close());
  const tcp = { kind: "tcp", host: "127.0.0.1", ...parsePort(address) } as const;
  await expect(second.listen(tcp)).rejects.toThrow(
    `listen tcp ${address}: bind: address already in use`,
  );
});
