import { expect, test } from "vitest";
import { httpRoutes } from "../../../src/http/app.ts";
import {
  paths,
  validateAgainstSchema,
  validateResponse,
} from "../../support/http/openapi-validation.ts";
import { ScriptedHost, secret, startHttpFixture } from "../../support/http/scripted-host.ts";
import { createMember } from "../../support/members.ts";
import { fakeClientAddress } from "../../support/system/client-address.ts";

const json = { "content-type": "application/json" };
const authorised = { ...json, authorization: "Bearer right" };
const large = JSON.stringify({ name: "x".repeat(70_000) });

interface Call {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  /** The agent state that the call requires. */
  readonly precondition?: "no balancer" | "not ready" | "no page" | "slow clients" | "other host";
}

const gets = Object.keys(paths).filter((path) => paths[path]?.get !== undefined);
const posts = Object.keys(paths).filter((path) => paths[path]?.post !== undefined);
const healthPaths = ["/healthz", "/readyz"];

/** One call for each documented response of each operation. */
const calls: readonly Call[] = [
  ...gets.map((path): Call => ({ method: "GET", path, status: 200 })),
  ...gets.map(
    (path): Call => ({
      method: "GET",
      path,
      status: 403,
      headers: { "sec-fetch-site": "cross-site" },
    }),
  ),
  ...["members", "self", "resolve", "events", "chronicle", "lb", "handlers", "handlers/log"].map(
    (path): Call => ({ method: "GET", path: `/v1/${path}?x=1`, status: 400 }),
  ),
  ...gets
    .filter((path) => !healthPaths.includes(path))
    .map((path): Call => ({ method: "GET", path, status: 503, precondition: "slow clients" })),
  ...gets
    .filter((path) => !healthPaths.includes(path) && path !== "/metrics")
    .map((path): Call => ({ method: "GET", path, status: 401, precondition: "other host" })),
  {
    method: "GET",
    path: "/",
    status: 401,
    headers: { accept: "text/html" },
    precondition: "other host",
  },
  { method: "GET", path: "/readyz", status: 503, precondition: "not ready" },
  { method: "GET", path: "/v1/lb", status: 404, precondition: "no balancer" },
  { method: "GET", path: "/", status: 404, precondition: "no page" },
  { method: "POST", path: "/v1/event", status: 200, body: '{"name":"deploy"}' },
  { method: "POST", path: "/v1/query", status: 200, body: '{"name":"load"}' },
  { method: "POST", path: "/v1/lb", status: 200, body: '{"kind":"pause"}' },
  {
    method: "POST",
    path: "/v1/lb",
    status: 404,
    body: '{"kind":"pause"}',
    precondition: "no balancer",
  },
  { method: "POST", path: "/v1/handlers/rerun", status: 200, body: "{}" },
  ...posts.flatMap((path): Call[] => [
    { method: "POST", path, status: 400, body: '{"kind":' },
    { method: "POST", path, status: 401, headers: json, body: "{}" },
    { method: "POST", path, status: 403, headers: { "sec-fetch-site": "cross-site" }, body: "{}" },
    { method: "POST", path, status: 413, body: large },
    { method: "POST", path, status: 415, headers: { authorization: "Bearer right" }, body: "{}" },
    { method: "POST", path, status: 503, body: "{}", precondition: "slow clients" },
  ]),
];

function createHost(precondition: Call["precondition"]): ScriptedHost {
  const host = new ScriptedHost();
  if (precondition === "no balancer") host.lb = undefined;
  if (precondition === "not ready") host.ready = { joined: true, settled: false, leaving: false };
  host.api.replies = [
    { kind: "ack", from: "web2" },
    { kind: "response", from: "web2", payload: Uint8Array.of(0xff) },
    { kind: "response", from: "web1", payload: Buffer.from("1.5") },
    { kind: "done" },
  ];
  host.record({ kind: "started", node: "web1", address: "10.0.0.1:7946" });
  return host;
}

test.for(calls)("$method $path responds $status with the documented schema", async (call) => {
  const { precondition, method, path, status, body } = call;
  const limits = precondition === "slow clients" ? { unsentBytes: -1 } : {};
  const { url } = await startHttpFixture(
    limits,
    createHost(precondition),
    precondition === "no page",
  );
  if (precondition === "other host") fakeClientAddress(Number(new URL(url).port), "10.255.254.9");
  const headers = call.headers ?? (method === "POST" ? authorised : {});
  const response = await fetch(`${url}${path}`, { method, headers, ...(body ? { body } : {}) });
  expect(response.status).toBe(status);
  const type = response.headers.get("content-type")?.replace(/;.*/, "") ?? "";
  if (type === "text/event-stream") await response.body?.cancel();
  const text = type === "text/event-stream" ? "" : await response.text();
  expect(validateResponse(method, path, status, type, text)).toEqual([]);
  expect(text).not.toContain(secret);
});

test("the test cases cover every response in the OpenAPI document", () => {
  const covered = new Set(
    calls.map(({ method, path, status }) => `${method} ${path.replace(/\?.*/, "")} ${status}`),
  );
  const documented = Object.entries(paths).flatMap(([path, operations]) =>
    Object.entries(operations).flatMap(([method, { responses }]) =>
      Object.keys(responses).map((status) => `${method.toUpperCase()} ${path} ${status}`),
    ),
  );
  expect(documented.filter((operation) => !covered.has(operation))).toEqual([]);
});

const routed = new Set([...httpRoutes.map(({ path }) => path), ...Object.keys(paths)]);

test.for([...routed])("%s accepts exactly the documented methods", async (path) => {
  const { url } = await startHttpFixture();
  const served: string[] = [];
  for (const method of ["DELETE", "GET", "OPTIONS", "PATCH", "POST", "PUT"]) {
    const response = await fetch(`${url}${path}`, { method });
    await response.body?.cancel();
    if (response.status !== 404 && response.status !== 405) served.push(method.toLowerCase());
  }
  expect(served).toEqual(Object.keys(paths[path] ?? {}).toSorted());
});

test("every stream event matches its documented schema", async () => {
  const { host, url } = await startHttpFixture();
  const stop = new AbortController();
  const response = await fetch(`${url}/v1/events`, {
    headers: { "last-event-id": "of another server" },
    signal: stop.signal,
  });
  const payload = Buffer.from("v2");
  const members = [createMember("web3", { ip: "10.0.0.3" })];
  host.api.emit({ kind: "member", event: "member-join", members });
  host.api.emit({ kind: "user", ltime: 4, name: "deploy", payload, coalesce: true });
  host.api.emit({ kind: "query", id: 1, ltime: 5, name: "load", payload, expiresIn: 1_000 });
  host.record({ kind: "suspected", node: "web2", by: "web1", incarnation: 1, unheard: false });
  host.record({ kind: "leaving", node: "web1" });
  const schemaNames: Readonly<Record<string, string>> = {
    reset: "Reset",
    member: "MemberEvent",
    user: "UserEvent",
    query: "QueryEvent",
    suspicion: "Entry",
    deed: "Entry",
  };
  const seen: string[] = [];
  let text = "";
  for await (const chunk of response.body as unknown as AsyncIterable<Uint8Array>) {
    text += Buffer.from(chunk).toString();
    const events = [...text.matchAll(/event: (\w+)\ndata: (.*)\n\n/g)];
    if (events.length < Object.keys(schemaNames).length) continue;
    for (const [, name = "", data = ""] of events) {
      seen.push(name);
      expect(validateAgainstSchema(schemaNames[name] as string, JSON.parse(data))).toEqual([]);
    }
    break;
  }
  stop.abort();
  expect(seen).toEqual(Object.keys(schemaNames));
});
