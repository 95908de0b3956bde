import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest, joinLocalAgents, runAgentToExit } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { httpUrl, openEventStream, startHttpAgent } from "../../support/http/http-client.ts";
import {
  paths,
  validateAgainstSchema,
  validateResponse,
} from "../../support/http/openapi-validation.ts";

const test = agentTest.concurrent;

async function getJson(agent: Agent, path: string): Promise<unknown> {
  return await (await fetch(httpUrl(agent) + path)).json();
}

test("responds to every documented GET route with a body that matches the route's schema", async ({
  directory,
  start,
}) => {
  const [a, b] = [
    await startHttpAgent(start, [
      `-event-handler=member-join,user=echo done`,
      `-event-handler=state=exit 3`,
      `-handler-journal=${join(directory, "journal")}`,
    ]),
    await start(["-tag=role=web", "-profile=local"], { name: "b" }),
  ];
  await joinLocalAgents(b, a);
  const reads = Object.keys(paths).filter((path) => paths[path]?.get && path !== "/v1/events");
  await eventually("a run failed", async () =>
    JSON.stringify(await getJson(a, "/v1/handlers/log")).includes('"failed"'),
  );
  await eventually("it is settled", async () => (await fetch(`${httpUrl(a)}/readyz`)).ok);
  for (const path of reads) {
    const response = await fetch(httpUrl(a) + path);
    const type = response.headers.get("content-type")?.replace(/;.*/, "") ?? "";
    const violations = validateResponse("GET", path, response.status, type, await response.text());
    expect(violations, path).toEqual([]);
    expect([path, response.status]).toEqual([path, path === "/v1/lb" ? 404 : 200]);
  }
  const web = await getJson(a, "/v1/members?tag=role=web&status=alive");
  expect(web).toMatchObject([{ name: "b", address: b.gossip, tags: { role: "web" } }]);
  expect(await getJson(a, "/v1/members?name=nobody")).toEqual([]);
  expect(await getJson(a, "/v1/members?name=(")).toMatchObject({ error: { code: "bad_request" } });
  expect(await getJson(a, "/v1/self")).toMatchObject({ name: "a", members: { alive: 2 } });
});

test("streams events live and resumes after a reconnect", async ({ start }) => {
  const a = await startHttpAgent(start);
  const events = await openEventStream(a);
  const b = await start(["-profile=local"], { name: "b" });
  await joinLocalAgents(b, a);
  // On a fast machine, the joins of a and b may be coalesced into one event.
  const members = expect.arrayContaining([expect.objectContaining({ name: "b" })]);
  await events.waitFor("member", { event: "member-join", members });
  await b.cli(["event", "deploy", "v2"]);
  await events.waitFor("user", { name: "deploy", payload: "v2" });
  events.close();
  await b.cli(["tags", "-set", "role=web"]);
  b.signal("SIGKILL");
  await eventually("it is failed", async () => (await a.statuses()).b === "failed");
  const resumed = await openEventStream(a, events.lastId);
  await resumed.waitFor("suspicion", { deed: { kind: "suspected", node: "b" } });
  await resumed.waitFor("deed", { deed: { kind: "gone", node: "b", state: "failed" } });
  await resumed.waitFor("member", {
    event: "member-failed",
    members: [{ name: "b", status: "failed" }],
  });
  expect(resumed.names).not.toContain("reset");
  for (const { name, data } of [...events.all, ...resumed.all]) {
    const shape =
      { member: "MemberEvent", user: "UserEvent", query: "QueryEvent" }[name] ?? "Entry";
    expect(validateAgainstSchema(shape, data), name).toEqual([]);
  }
  resumed.close();
});

test("sends user events and queries through the HTTP API", async ({ start }) => {
  const token = { GOSSIPD_HTTP_TOKEN: "s3cret" };
  const a = await startHttpAgent(start, ["-event-handler=query:load=echo 0.5"], { env: token });
  const post = async (path: string, body: object): Promise<unknown> => {
    const headers = { "content-type": "application/json", authorization: "Bearer s3cret" };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    return await (await fetch(httpUrl(a) + path, init)).json();
  };
  const events = await openEventStream(a);
  expect(await post("/v1/event", { name: "deploy", payloadBase64: "/w==" })).toEqual({
    sent: true,
  });
  await events.waitFor("user", { name: "deploy", payload: null, payloadBase64: "/w==" });
  expect(await post("/v1/query", { name: "load", acks: true, timeoutMillis: 5_000 })).toEqual({
    acks: ["a"],
    responses: [{ from: "a", payload: "0.5\n", payloadBase64: "MC41Cg==" }],
    truncated: false,
  });
  const long = await post("/v1/event", { name: "x".repeat(600) });
  expect(long).toMatchObject({ error: { code: "bad_request" } });
  events.close();
});

test("reports load balancer status and accepts commands over HTTP", async ({
  directory,
  start,
}) => {
  const config = join(directory, "proxy.cfg");
  const file = join(directory, "agent.json");
  writeFileSync(config, "# gossipd begin\n# gossipd end\n");
  const pools = [{ name: "web", members: "role=web", port: 80, include_self: true }];
  const edge = {
    name: "edge",
    kind: "command",
    config,
    reload: ["true"],
    line: "server %n",
    pools,
  };
  const section = {
    state_dir: join(directory, "state"),
    settle_time: "50ms",
    settle_limit: "100ms",
  };
  const token = { http_token: "s3cret", tags: { role: "web" } };
  writeFileSync(
    file,
    JSON.stringify({ ...token, load_balancer: { ...section, balancers: [edge] } }),
  );
  const a = await startHttpAgent(start, [`-config-file=${file}`]);
  const events = await openEventStream(a);
  const post = async (body: object): Promise<[number, unknown]> => {
    const headers = { "content-type": "application/json", authorization: "Bearer s3cret" };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    const response = await fetch(`${httpUrl(a)}/v1/lb`, init);
    return [response.status, await response.json()];
  };
  await eventually("the balancer is in sync", async () => {
    const status = await getJson(a, "/v1/lb");
    expect(validateAgainstSchema("LbStatus", status)).toEqual([]);
    return JSON.stringify(status).includes('"condition":"in step"');
  });
  expect(await post({ kind: "pause" })).toEqual([200, { done: expect.stringContaining("edge") }]);
  expect(await getJson(a, "/v1/lb")).toMatchObject({ balancers: [{ condition: "paused" }] });
  expect(await post({ kind: "resume", balancer: "edge" })).toMatchObject([200, {}]);
  const unknown = await post({ kind: "resume", balancer: "other" });
  expect(unknown).toMatchObject([400, { error: { message: expect.stringContaining("edge") } }]);
  await post({ kind: "override", node: "a", admission: "out", for: "1m" });
  await events.waitFor("balancer", { deed: { kind: "applied", balancer: "edge", nodes: ["a"] } });
  events.close();
});

test("prints the HTTP addresses in the banner and removes the Unix socket on exit", async ({
  directory,
  start,
}) => {
  const path = join(directory, "http.sock");
  const agent = await startHttpAgent(start, [`-http-addr=unix:${path}`]);
  expect(agent.output).toContain(`                      HTTP addr: '${agent.ip}:7380'\n`);
  expect(agent.output).toContain(`                      HTTP addr: 'unix:${path}'\n`);
  const events = await openEventStream(agent);
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
  expect(existsSync(path)).toBe(false);
  events.close();
});

test("reports not ready on /readyz while the agent is leaving", async ({ start }) => {
  const agent = await startHttpAgent(start);
  const ready = async (): Promise<boolean | undefined> =>
    (await fetch(`${httpUrl(agent)}/readyz`).catch(() => undefined))?.ok;
  await eventually("it is ready", ready);
  agent.signal("SIGTERM");
  await eventually("it is not ready", async () => (await ready()) !== true, { interval: 20 });
  await agent.exited;
});

test("fails to start with a one-line error when the HTTP port is in use", async ({ start }) => {
  const agent = await startHttpAgent(start);
  const { code, lines } = await runAgentToExit(`-http-addr=${agent.ip}:7380`);
  const reason = `listen tcp ${agent.ip}:7380: bind: address already in use`;
  expect([code, lines]).toEqual([
    1,
    expect.arrayContaining([`==> Error starting HTTP listener: ${reason}`]),
  ]);
});
