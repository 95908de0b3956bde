import { once } from "node:events";
import { Agent, request as createRequest, type IncomingHttpHeaders } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { text as readBody } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { readDocPage } from "../../support/docs/doc-pages.ts";
import { defaultWaitTimeout, withDeadline } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { openRequest, waitForResponse } from "../support/request-host.ts";
import { type ProxyName, proxyNames } from "../support/sample-proxy.ts";
import { type Edge, getServiceHost, ServicesTestbed } from "../support/services-testbed.ts";
import { type WebNode, webPort } from "../support/testbed.ts";
import { echo, openWebSocket } from "../support/web-socket.ts";
import { canRunSample, runCli } from "./services-helpers.ts";

// Runs the tables in docs/guides/services.md. Each row describes what it observes on each proxy, and
// the description must equal the published cell. All proxies share one cluster, and the rows that
// wait for a proxy's timeouts run concurrently.

/** Returns the cells of a row, in the order of {@link proxyNames}. */
type Row = () => Promise<readonly string[]>;

interface Outcome {
  /** The status code, or the error code if there was no response. */
  readonly status: string;
  readonly server?: string;
  readonly body?: string;
  readonly millis: number;
}

interface RequestOptions {
  readonly path?: string;
  readonly headers?: Readonly<Record<string, string | number>>;
  /** If set, the request is a POST. */
  readonly body?: Iterable<Buffer> | AsyncIterable<Buffer>;
  readonly timeout?: number;
  /** By default, each request uses a new connection. */
  readonly agent?: Agent;
}

/** Longer than every default timeout of the proxies, the longest of which is 60 s. */
const longPause = 65_000;

/** The time after which each sample gives up connecting to a server. */
const connectTimeout = 1_000;

/** The samples listen on port 80 only, except Caddy's. These commands add HTTPS with HTTP/2. */
const createCertificate = `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \\
  -keyout key.pem -out cert.pem; cat key.pem >>cert.pem`;
const enableHttps: Readonly<Record<ProxyName, string>> = {
  haproxy: `${createCertificate}
    sed -i "/bind :80/a bind :443 ssl crt $PWD/cert.pem alpn h2" /etc/haproxy/haproxy.cfg`,
  nginx: `${createCertificate}
    sed -i "/listen 80/a listen 443 ssl http2; ssl_certificate $PWD/cert.pem; ssl_certificate_key $PWD/key.pem;" /etc/nginx/nginx.conf`,
  caddy: "",
  traefik: `sed -i '/# websecure/,/certResolver/s/# //; s/tls:$/tls: {}/; /certResolver/d' /etc/traefik/traefik.yml`,
};

/** Each of these services has two replicas, and is used by one fault. */
const replicatedServices = ["statuses", "dead", "down", "unreachable", "hung", "reset"];
const host = getServiceHost("api");

let testbed: ServicesTestbed;
const edges: Edge[] = [];
const members = new Map<string, WebNode>();

function getMember(name: string): WebNode {
  const member = members.get(name);
  if (member === undefined) throw new Error(`there is no member ${name}`);
  return member;
}

function onEachProxy(observe: (edge: Edge) => Promise<string>): Row {
  return () => Promise.all(edges.map(observe));
}

/** Sends one request. Never rejects. */
async function send(edge: Edge, service: string, options: RequestOptions = {}): Promise<Outcome> {
  const { body, path = "/slow", timeout = defaultWaitTimeout } = options;
  const startedAt = performance.now();
  const request = createRequest({
    ...edge.target,
    path,
    method: body === undefined ? "GET" : "POST",
    headers: { host: getServiceHost(service), ...options.headers },
    agent: options.agent ?? false,
    signal: AbortSignal.timeout(timeout),
  });
  const upload = async (): Promise<void> => {
    for await (const chunk of body ?? []) request.write(chunk);
    request.end();
  };
  try {
    const [[response]] = await Promise.all([once(request, "response"), upload()]);
    const result = { status: `${response.statusCode}`, server: response.headers["x-served-by"] };
    return { ...result, body: await readBody(response), millis: performance.now() - startedAt };
  } catch (error) {
    return { status: `${(error as NodeJS.ErrnoException).code}`, millis: timeout };
  }
}

/** Sends concurrent requests, so that a retry does not simply get the next server in turn. */
function sendBurst(edge: Edge, service: string, options?: RequestOptions): Promise<Outcome[]> {
  return Promise.all(Array.from({ length: 8 }, () => send(edge, service, options)));
}

function listFailures(outcomes: readonly Outcome[]): readonly string[] {
  return [...new Set(outcomes.map(({ status }) => status))].filter((status) => status !== "200");
}

function routeRequest(...lines: string[]): Row {
  return onEachProxy(async ({ target }) => {
    const socket = connect(target);
    socket.write([...lines, "Connection: close", "", ""].join("\r\n"));
    const response = await readBody(socket);
    return /^x-served-by: api1/im.test(response) ? "Routed" : `${response.split(" ")[1]}`;
  });
}

function routeHost(value: string): Row {
  return routeRequest("GET / HTTP/1.1", `Host: ${value}`);
}

async function routeAuthority({ target }: Edge): Promise<string> {
  // The certificates are self-signed or come from the test's own authority.
  const options = { servername: host, rejectUnauthorized: false };
  const session = connectHttp2(`https://${target.host}`, options);
  try {
    await once(session, "connect");
    const [headers] = await once(session.request({ ":authority": `${host}:443` }), "response");
    return headers["x-served-by"] === "api1" ? "Routed" : `${headers[":status"]}`;
  } finally {
    session.destroy();
  }
}

function useWebSocket(idleMillis: number): Row {
  return onEachProxy(async ({ target }) => {
    const socket = await openWebSocket(target, host);
    try {
      expect(await echo(socket, "first")).toBe("first");
      await sleep(idleMillis);
      return (await echo(socket, "second")) === "second" ? "Works" : "Closed";
    } finally {
      socket.destroy();
    }
  });
}

/** The server sends the rest of a held response only after the test has received its first byte. */
async function streamResponses(): Promise<readonly string[]> {
  const observe = async ({ target }: Edge, path: string): Promise<void> => {
    const response = await openRequest(target, host, path);
    await once(response, "data");
    response.destroy();
  };
  return await onEachProxy(async (edge) => {
    const both = Promise.all([observe(edge, "/held"), observe(edge, "/held?chunked")]);
    return await withDeadline("the first byte", 20_000, both).then(
      () => "Streamed",
      () => "Buffered",
    );
  })();
}

async function pauseResponses(): Promise<readonly string[]> {
  const options = { path: "/held?chunked", timeout: 2 * longPause };
  const outcomes = edges.map((edge) => send(edge, "api", options));
  await sleep(longPause);
  await getMember("api1").web.release();
  return (await Promise.all(outcomes)).map(({ body }) => (body === ".." ? "Works" : "Closed"));
}

/** Returns what the server has received, or the reason for the failure. */
async function inspect(edge: Edge, options: RequestOptions) {
  const { body = "", status } = await send(edge, "api", { path: "/inspect", ...options });
  if (status !== "200") return { failure: status };
  return JSON.parse(body) as { headers: IncomingHttpHeaders; bodyBytes: number; failure?: never };
}

async function upload(edge: Edge, bytes: number, options: RequestOptions): Promise<string> {
  const received = await inspect(edge, { timeout: 2 * longPause, ...options });
  return received.failure ?? (received.bodyBytes === bytes ? "Works" : "Truncated");
}

async function uploadLargeBody(edge: Edge): Promise<string> {
  const body = Array<Buffer>(64).fill(Buffer.alloc(2 ** 20));
  const bytes = 64 * 2 ** 20;
  const chunked = await upload(edge, bytes, { body });
  if (chunked !== "Works") return chunked;
  return await upload(edge, bytes, { body, headers: { "content-length": bytes } });
}

/** Returns a request body that yields one byte after each `interval`, and can be sent repeatedly. */
function trickle(bytes: number, interval: number): AsyncIterable<Buffer> {
  return {
    async *[Symbol.asyncIterator]() {
      for (let sent = 0; sent < bytes; sent += 1) yield await sleep(interval, Buffer.alloc(1));
    },
  };
}

function uploadSlowly(edge: Edge): Promise<string> {
  const bytes = longPause / 1_000;
  return upload(edge, bytes, { body: trickle(bytes, 1_000), headers: { "content-length": bytes } });
}

function forwardClient(headers: Readonly<Record<string, string>>, success: string): Row {
  return onEachProxy(async (edge) => {
    const received = await inspect(edge, { headers });
    if (received.failure !== undefined) return received.failure;
    const seen = `${received.headers["x-forwarded-proto"]} ${received.headers["x-forwarded-for"]}`;
    return seen === `http ${testbed.network.ip}` ? success : seen;
  });
}

async function setRootStatus(member: string, code: number): Promise<void> {
  await fetch(`http://${getMember(member).address}/root-status?code=${code}`);
}

async function changeRootStatuses(): Promise<readonly string[]> {
  const problems = edges.map((): string[] => []);
  for (const codes of [
    [200, 404],
    [404, 404],
    [500, 500],
  ]) {
    await Promise.all(codes.map((code, index) => setRootStatus(`statuses${index + 1}`, code)));
    // Nothing is expected to happen, so this covers two of the longest check intervals.
    for (let second = 0; second < 7; second += 1) {
      await sleep(1_000);
      for (const [index, edge] of edges.entries()) {
        const outcomes = await sendBurst(edge, "statuses");
        problems[index]?.push(...listFailures(outcomes));
        const isShared = new Set(outcomes.map(({ server }) => server)).size === 2;
        if (second === 6 && !isShared) problems[index]?.push(`one replica with ${codes}`);
      }
    }
  }
  return problems.map((list) => list.join() || "Stay in use");
}

/** Sends GET and POST requests for longer than a proxy skips a failed server before it tries again. */
function countFailures(service: string): Row {
  return onEachProxy(async (edge) => {
    const rounds: Outcome[][] = [];
    for (let round = 0; round < 30; round += 1) {
      const bursts = [sendBurst(edge, service), sendBurst(edge, service, { body: trickle(3, 50) })];
      rounds.push((await Promise.all(bursts)).flat());
      await sleep(500);
    }
    // Retries alone would hide the fault, but delay some requests of every round.
    const isAvoided = rounds.some((round) => round.every(({ millis }) => millis < connectTimeout));
    return (
      listFailures(rounds.flat()).join() || (isAvoided ? "No request fails" : "Always delayed")
    );
  });
}

async function killReplica(): Promise<readonly string[]> {
  await getMember("dead1").web.child.kill();
  return await countFailures("dead")();
}

async function killAllReplicas(): Promise<readonly string[]> {
  await Promise.all(["down1", "down2"].map((name) => getMember(name).web.child.kill()));
  return await onEachProxy(async (edge) => {
    const outcomes = [...(await sendBurst(edge, "down")), ...(await sendBurst(edge, "down"))];
    // The status depends on whether the proxy has noticed yet.
    const others = outcomes.filter(({ status }) => status !== "502" && status !== "503");
    return others[0]?.status ?? "502 or 503";
  })();
}

async function blockReplica(): Promise<readonly string[]> {
  // The fault must also be detected for a service that has no page at its root.
  await Promise.all([setRootStatus("unreachable1", 404), setRootStatus("unreachable2", 404)]);
  const to = { ip: getMember("unreachable1").web.ip, within: [] };
  testbed.network.drop(
    ...edges.map((edge) => ({ from: edge.host, to, protocol: "tcp", port: webPort }) as const),
  );
  // This closes the proxies' idle connections, on which the replica would appear to be hung.
  await getMember("unreachable1").web.child.kill();
  return await countFailures("unreachable")();
}

function hangReplica(): void {
  getMember("hung1").web.child.signal("SIGSTOP");
}

async function awaitAvoidance(edge: Edge): Promise<string> {
  hangReplica();
  for (let round = 0; round < 10; round += 1) {
    const outcomes = await sendBurst(edge, "hung", { timeout: 4_000 });
    if (listFailures(outcomes).length === 0) return "Avoid it";
  }
  return "Still reach it";
}

async function awaitAcceptedRequests(edge: Edge): Promise<string> {
  hangReplica();
  const outcomes = await sendBurst(edge, "hung", { timeout: longPause + 5_000 });
  const { millis, status } = outcomes.reduce((a, b) => (a.millis > b.millis ? a : b));
  if (status === "ABORT_ERR") return "Keep waiting";
  return `${status === "200" ? "Retried" : status} after ${30 * Math.round(millis / 30_000)} s`;
}

async function resetConnections(edge: Edge): Promise<string> {
  // Each nginx worker counts failures separately, and new connections may all go to another worker.
  const agent = new Agent({ keepAlive: true });
  await send(edge, "reset", { path: "/reset", agent });
  const failures = listFailures(await sendBurst(edge, "reset", { agent }));
  agent.destroy();
  return failures.length === 0 ? "Others succeed" : "Others fail";
}

const forged = { "x-forwarded-for": "192.0.2.1", "x-forwarded-proto": "https" };

const rows: Readonly<Record<string, Row>> = {
  "`Host` in upper case": routeHost(host.toUpperCase()),
  "`Host` with a port": routeHost(`${host}:8000`),
  "`Host` with a trailing dot": routeHost(`${host}.`),
  "`Host` in upper case, with a trailing dot and a port": routeHost(`${host.toUpperCase()}.:80`),
  "Absolute URL in the request line": routeRequest(`GET http://${host}/ HTTP/1.1`, `Host: ${host}`),
  "Absolute URL that contradicts `Host`": routeRequest(
    `GET http://${host}/ HTTP/1.1`,
    "Host: other",
  ),
  "HTTP/2 `:authority`, once you have enabled HTTPS": onEachProxy(routeAuthority),
  "Unknown host": routeHost(`${host}.other`),
  "Two different `Host` headers": routeRequest("GET / HTTP/1.1", "Host: other", `Host: ${host}`),
  "No `Host` in HTTP/1.1": routeRequest("GET / HTTP/1.1"),
  "No `Host` in HTTP/1.0": routeRequest("GET / HTTP/1.0"),
  WebSocket: useWebSocket(0),
  "WebSocket that is idle for 65 s": useWebSocket(longPause),
  "Streaming response, with or without `Content-Length`": streamResponses,
  "Streaming response that pauses for 65 s": pauseResponses,
  "Upload of 64 MiB, with or without `Content-Length`": onEachProxy(uploadLargeBody),
  "Upload that takes 65 s": onEachProxy(uploadSlowly),
  "`X-Forwarded-For` and `X-Forwarded-Proto`": forwardClient({}, "Set"),
  "The same headers, forged by the client": forwardClient(forged, "Replaced"),
  "Replicas respond to `/` with 404 or 500": changeRootStatuses,
  "Dead replica (connections are refused)": killReplica,
  "Both replicas are dead": killAllReplicas,
  "Unreachable replica (connections time out)": blockReplica,
  "Hung replica: new requests": onEachProxy(awaitAvoidance),
  "Hung replica: GET requests that it has accepted": onEachProxy(awaitAcceptedRequests),
  "One request makes every replica close the connection": onEachProxy(resetConnections),
};

/** The rows of the manual's first table have one cell for all proxies, and those of the second have one for each. */
const [[, ...common] = [], [[, ...columns] = [], ...differing] = []] = readDocPage(
  "docs/guides/services.md",
)
  .split("\n\n")
  .filter((block) => block.startsWith("| "))
  .map((table) =>
    table
      .split("\n")
      .filter((line) => line.startsWith("| "))
      .map((line) => line.replaceAll("**", "").slice(2, -2).split(" | ")),
  );

const published = [
  ...common.map(([situation = "", cell = ""]) => [situation, ...proxyNames.map(() => cell)]),
  ...differing,
];

test("the manual's tables have a column for each proxy and a row for each tested situation", () => {
  expect(columns.map((name) => name.toLowerCase())).toEqual(proxyNames);
  expect(published.map(([situation]) => situation).sort()).toEqual(Object.keys(rows).sort());
});

const canRun = proxyNames.every(canRunSample) && missingPrograms("openssl").length === 0;

describe.runIf(canRun)("the samples behave as the manual's tables say", () => {
  let results: ReadonlyMap<string, PromiseSettledResult<readonly string[]> | undefined>;

  beforeAll(async () => {
    const names = ["api1", ...replicatedServices.flatMap((name) => [`${name}1`, `${name}2`])];
    const getService = (member: string): string => member.slice(0, -1);
    testbed = new ServicesTestbed(proxyNames.length + names.length);
    for (const proxy of proxyNames)
      edges.push(await testbed.addEdge(proxy, { setUp: enableHttps[proxy] }));
    for (const name of names) members.set(name, await testbed.add(getService(name), name));
    for (const edge of edges) {
      for (const name of names)
        await waitForResponse(edge.target, getServiceHost(getService(name)), name);
      await runCli(edge, "wait", `-members=${names.length}`, "-tag=public=true", "-lb-applied");
    }
  });

  beforeAll(async () => {
    const settled = await Promise.allSettled(Object.values(rows).map((row) => row()));
    results = new Map(Object.keys(rows).map((situation, index) => [situation, settled[index]]));
  });

  afterAll(() => testbed?.stop());

  test.for(published.map(([situation = "", ...cells]) => [situation, cells] as const))(
    "%s",
    ([situation, cells]) => {
      expect(results.get(situation)).toEqual({ status: "fulfilled", value: cells });
    },
  );
});
