import { expect, test } from "vitest";
import { httpRoutes } from "../../../src/http/app.ts";
import { ScriptedHost, startHttpFixture } from "../../support/http/scripted-host.ts";
import { fakeClientAddress } from "../../support/system/client-address.ts";

const openPaths = ["/healthz", "/readyz", "/metrics"];
const readPaths = httpRoutes.filter(({ method }) => method === "GET").map(({ path }) => path);
const basic = (credentials: string): string =>
  `Basic ${Buffer.from(credentials).toString("base64")}`;

/** Starts a server that sees its clients on a neighbouring private host, and returns its URL. */
async function startForNeighbour(token: string): Promise<string> {
  const { url } = await startHttpFixture({}, Object.assign(new ScriptedHost(), { token }));
  fakeClientAddress(Number(new URL(url).port), "10.255.254.9");
  return url;
}

async function fetchStatus(url: string, init: RequestInit = {}): Promise<number> {
  const response = await fetch(url, init);
  await response.body?.cancel();
  return response.status;
}

test.for([
  { token: "", refusal: 403 },
  { token: "right", refusal: 401 },
])(
  "another host reads only metrics and health checks, and otherwise gets $refusal",
  async ({ refusal, token }) => {
    const url = await startForNeighbour(token);
    for (const path of readPaths) {
      for (const method of ["GET", "HEAD"]) {
        const status = await fetchStatus(`${url}${path}`, { method });
        expect(status, `${method} ${path}`).toBe(openPaths.includes(path) ? 200 : refusal);
      }
    }
  },
);

test("a path with a trailing slash responds and is protected like the path itself", async () => {
  const url = await startForNeighbour("right");
  const headers = { authorization: "Bearer right" };
  for (const path of readPaths.filter((path) => path !== "/")) {
    expect(await fetchStatus(`${url}${path}/`), path).toBe(openPaths.includes(path) ? 200 : 401);
    expect(await fetchStatus(`${url}${path}/`, { headers }), path).toBe(
      await fetchStatus(`${url}${path}`, { headers }),
    );
  }
});

test.for([
  { token: "right", authorization: "Bearer right", status: 200 },
  { token: "right", authorization: "Bearer wrong", status: 401 },
  { token: "right", authorization: basic("anyone:right"), status: 200 },
  { token: "right", authorization: basic(":right"), status: 200 },
  { token: "a:b é", authorization: basic("me:a:b é"), status: 200 },
  { token: "right", authorization: basic("right:"), status: 401 },
  { token: "right", authorization: basic("right"), status: 401 },
  { token: "right", authorization: "Basic %%%", status: 401 },
  { token: "", authorization: basic("me:"), status: 403 },
])(
  "a read with $authorization gets $status if the token is $token",
  async ({ authorization, status, token }) => {
    const url = await startForNeighbour(token);
    expect(await fetchStatus(`${url}/v1/members`, { headers: { authorization } })).toBe(status);
  },
);

test("the agent's own host reads without the token", async () => {
  const { url } = await startHttpFixture();
  expect(await fetchStatus(`${url}/v1/handlers/log`)).toBe(200);
});

test.for([
  { listener: "127.0.0.1", client: "10.89.0.2", status: 200 },
  { listener: "0.0.0.0", client: "10.89.0.2", status: 401 },
  { listener: "0.0.0.0", client: "127.0.0.1", status: 200 },
  { listener: "0.0.0.0", client: "::ffff:127.0.0.1", status: 200 },
])(
  "a read without the token from the host's own address $client gets $status on $listener",
  async ({ client, listener, status }) => {
    const host = Object.assign(new ScriptedHost(), { token: "right" });
    const { port } = new URL((await startHttpFixture({}, host, false, listener)).url);
    fakeClientAddress(Number(port), client, client);
    const response = await fetch(`http://127.0.0.1:${port}/v1/members`);
    expect(response.status).toBe(status);
    expect((await response.text()).includes(`http://127.0.0.1:${port}/`)).toBe(status === 401);
  },
);

test("offers a password for reads, but does not accept it for writes", async () => {
  const url = await startForNeighbour("right");
  const read = await fetch(url);
  expect(read.headers.get("www-authenticate")).toMatch(/^Basic realm="gossipd".*Bearer/);
  const write = await fetch(`${url}/v1/event`, {
    method: "POST",
    headers: { authorization: basic("me:right"), "content-type": "application/json" },
    body: '{"name":"deploy"}',
  });
  expect(write.status).toBe(401);
  expect(write.headers.get("www-authenticate")).toBe('Bearer realm="gossipd"');
});

test.for([
  { token: "", accept: "text/html,*/*;q=0.8", type: "text/html" },
  { token: "right", accept: "text/html,*/*;q=0.8", type: "text/html" },
  { token: "", accept: "*/*", type: "application/json" },
])("a refusal for $accept is $type and names http_token", async ({ accept, token, type }) => {
  const response = await fetch(await startForNeighbour(token), { headers: { accept } });
  expect(response.headers.get("content-type")).toContain(type);
  expect(await response.text()).toContain("http_token");
});
