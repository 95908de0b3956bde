import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { connect, type Done, type NodeSerf, type NodeSerfStream } from "node-serf";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const kinds: readonly AgentKind[] = ["serf", "gossipd"];
const firstKey = "MDEyMzQ1Njc4OWFiY2RlZg==";
const secondKey = "ZmVkY2JhOTg3NjU0MzIxMA==";

/**
 * The time the test has to respond to a query. It has to stay below 2^31, because both libraries encode
 * larger numbers as floats, and the query then never completes.
 */
const queryTimeoutNanos = 2_000_000_000;

type SendRequest = (command: string, body?: object) => Promise<unknown>;

/** The result of each command, as the client library reported it. */
type Outcomes = Record<string, unknown>;

/** Commands that both libraries support and that return a single response. */
const requests: readonly (readonly [command: string, body?: object])[] = [
  ["members"],
  ["auth", { AuthKey: "wrong" }],
  ["auth", { AuthKey: "secret" }],
  ["members"],
  ["members-filtered", { Tags: { role: "w.b" }, Status: "alive", Name: "m.*" }],
  ["members-filtered", { Tags: { role: "db" }, Status: "", Name: "" }],
  ["event", { Name: "deploy", Payload: "v1", Coalesce: false }],
  ["event", { Name: "deploy", Payload: "x".repeat(600), Coalesce: false }],
  ["tags", { Tags: { role: "web", extra: "1" }, DeleteTags: ["absent"] }],
  ["tags", { Tags: { long: "x".repeat(600) }, DeleteTags: [] }],
  ["members"],
  ["tags", { Tags: {}, DeleteTags: ["extra"] }],
  ["force-leave", { Node: "nobody", Prune: false }],
  ["force-leave", { Node: "nobody", Prune: true }],
  ["join", { Existing: ["SELF"], Replay: false }],
  ["stats"],
  ["respond", { ID: 4711, Payload: "x" }],
  ["stop", { Stop: 4711 }],
  ["list-keys"],
  ["install-key", { Key: secondKey }],
  ["install-key", { Key: "c2hvcnQ=" }],
  ["use-key", { Key: secondKey }],
  ["remove-key", { Key: secondKey }],
  ["remove-key", { Key: firstKey }],
  ["use-key", { Key: firstKey }],
  ["list-keys"],
];

/** Restores the original key, so that the next library finds the agent in the same state. */
const restoreKeyRequests: typeof requests = [
  ["install-key", { Key: firstKey }],
  ["use-key", { Key: firstKey }],
  ["remove-key", { Key: secondKey }],
];

/** Masks addresses and counters, which differ between the two agents. */
function normalize(value: unknown): unknown {
  if (value instanceof Error) return `error: ${value.message}`;
  if (Buffer.isBuffer(value)) return value.length === 4 ? "IPv4" : value.toString();
  if (Array.isArray(value)) return value.map(normalize);
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).map(([name, item]) => {
    const isCounter = name === "Seq" || name === "LTime" || name === "ID";
    return [name, isCounter ? typeof item : normalize(item)];
  });
  return Object.fromEntries(entries);
}

/**
 * Returns only the keys of each section, because the values depend on the implementation and on
 * timing.
 */
function statsKeys(stats: unknown): unknown {
  if (typeof stats !== "object" || stats === null) return stats;
  return Object.fromEntries(
    Object.entries(stats).map(([section, values]) => [section, Object.keys(values).sort()]),
  );
}

async function sendAll(send: SendRequest, self: string, list: typeof requests): Promise<Outcomes> {
  const outcomes: Outcomes = {};
  for (const [index, [command, body]] of list.entries()) {
    const filled = command === "join" ? { ...body, Existing: [self] } : body;
    let response: unknown;
    try {
      response = await send(command, filled);
    } catch (error) {
      response = error;
    }
    outcomes[`${index} ${command}`] =
      command === "stats" ? statsKeys(response) : normalize(response);
  }
  return outcomes;
}

const hasResponseBody = /^(join|members.*|.*-keys?|stats|get-coordinate)$/;

async function runNodeSerf(agent: Agent): Promise<Outcomes> {
  const serf = await new Promise<NodeSerf>((resolve, reject) => {
    const client = connect({ port: 7373, host: agent.ip }, (error) =>
      error ? reject(error) : resolve(client),
    );
  });
  const send: SendRequest = (command, body) =>
    new Promise((resolve, reject) => {
      const done: Done = (error, response) => (error ? reject(error) : resolve(response));
      if (body === undefined) serf.send(command, hasResponseBody.test(command), done);
      else serf.send(command, hasResponseBody.test(command), body, done);
    });
  const openStream = (open: (done: (error: Error | null) => void) => NodeSerfStream) =>
    new Promise<{ stream: NodeSerfStream; seen: unknown[] }>((resolve, reject) => {
      const seen: unknown[] = [];
      const stream = open((error) => (error ? reject(error) : resolve({ stream, seen })));
      stream.on("error", reject);
      stream.on("data", (record: unknown) => seen.push(record));
    });
  const stopStream = (stream: NodeSerfStream): Promise<void> =>
    new Promise((resolve, reject) => {
      stream.stop((error) => (error ? reject(error) : resolve()));
    });
  try {
    const outcomes = await sendAll(send, agent.gossip, requests);
    outcomes.coordinate = normalize(await send("get-coordinate", { Node: "main" }));
    outcomes.nobody = normalize(await send("get-coordinate", { Node: "nobody" }));
    const events = await openStream((done) => serf.stream({ Type: "user:deploy" }, done));
    await send("event", { Name: "deploy", Payload: "v2", Coalesce: false });
    await eventually("the event", () => events.seen.length > 0);
    await stopStream(events.stream);
    await send("event", { Name: "deploy", Payload: "v3", Coalesce: false });
    const queries = await openStream((done) => serf.stream({ Type: "query:load" }, done));
    const query = { Name: "load", Payload: "now", RequestAck: true, Timeout: queryTimeoutNanos };
    const replies = await openStream((done) => serf.query(query, done));
    const { ID } = (await eventually("the query", () => queries.seen[0])) as { ID: number };
    await send("respond", { ID, Payload: "answer" });
    await eventually("the end of the query", () =>
      replies.seen.some((record) => (record as { Type: string }).Type === "done"),
    );
    const monitor = serf.monitor({ LogLevel: "DEBUG" });
    const lines: unknown[] = [];
    monitor.on("data", (line: unknown) => lines.push(line));
    await eventually("a log line", () => lines.length > 0);
    await stopStream(monitor);
    outcomes.undone = await sendAll(send, agent.gossip, restoreKeyRequests);
    outcomes.events = normalize(events.seen);
    outcomes.asked = normalize(queries.seen);
    // When a query ends, Serf sometimes streams records without a sender from its closed channels.
    const records = replies.seen as { Type: string; From: string }[];
    outcomes.answers = normalize(
      records.filter(({ Type, From }) => Type === "done" || From !== ""),
    );
    outcomes.logKeys = Object.keys(lines[0] as object);
    return outcomes;
  } finally {
    serf.destroy();
  }
}

async function runSerfRpc(agent: Agent): Promise<Outcomes> {
  // serf-rpc keeps its connection in module state, so reload the module for each agent.
  const require = createRequire(import.meta.url);
  for (const path of Object.keys(require.cache)) {
    if (path.includes("/serf-rpc/")) delete require.cache[path];
  }
  const SerfRpc = require("serf-rpc") as typeof import("serf-rpc");
  const serf = new SerfRpc();
  await new Promise<void>((resolve, reject) => {
    serf.connect({ rpc_host: agent.ip, rpc_port: 7373 }, (error) =>
      error ? reject(error) : resolve(),
    );
  });
  const seen: unknown[] = [];
  const { emit } = serf.events;
  serf.events.emit = (seq, ...values) => {
    seen.push(...values);
    return emit.call(serf.events, seq, ...values);
  };
  const send: SendRequest = (command, body) =>
    new Promise((resolve, reject) => {
      const done = (error: boolean | Error | null, response?: unknown): void =>
        error ? reject(new Error(JSON.stringify(response))) : resolve(response);
      const send = serf[command] as (...args: unknown[]) => void;
      if (body === undefined) send(done);
      else send(body, done);
    });
  const find = (description: string, matches: (record: Record<string, unknown>) => boolean) =>
    eventually(description, () => seen.find((value) => matches(value as Record<string, unknown>)));
  // The library's errors include the Seq, which is the same for both agents.
  const outcomes = await sendAll(send, agent.gossip, requests);
  await send("stream", { Type: "user:deploy,query:load" });
  await send("event", { Name: "deploy", Payload: "v2", Coalesce: false });
  outcomes.event = normalize(await find("the event", ({ Event }) => Event === "user"));
  await send("query", { Name: "load", Payload: "now", Timeout: queryTimeoutNanos });
  const query = await find("the query", ({ Event }) => Event === "query");
  outcomes.question = normalize(query);
  await send("respond", { ID: (query as { ID: number }).ID, Payload: "answer" });
  outcomes.done = normalize(await find("the end of the query", ({ Type }) => Type === "done"));
  await send("monitor", { LogLevel: "DEBUG" });
  const line = await find("a log line", ({ Log }) => typeof Log === "string");
  outcomes.logKeys = Object.keys(line as object);
  outcomes.left = normalize(await send("leave"));
  return outcomes;
}

describe.skipIf(missingPrograms("serf").length > 0)("third-party RPC client libraries", () => {
  const ip = freshNet();
  const directory = createTempDir("libraries");
  const agents = new Map<AgentKind, Agent>();

  beforeAll(async () => {
    const config = join(directory, "auth.json");
    writeFileSync(config, JSON.stringify({ rpc_auth: "secret" }));
    const args = [`-encrypt=${firstKey}`, `-config-file=${config}`, "-tag=role=web"];
    for (const [index, kind] of kinds.entries()) {
      agents.set(kind, await Agent.start({ kind, name: "main", ip: ip(index + 1), args }));
    }
  });

  afterAll(async () => {
    for (const agent of agents.values()) await agent.end();
    removeTempDir(directory);
  });

  async function runAgainstBoth(library: (agent: Agent) => Promise<Outcomes>): Promise<Outcomes[]> {
    const outcomes: Outcomes[] = [];
    for (const kind of kinds) outcomes.push(await library(agents.get(kind) as Agent));
    return outcomes;
  }

  test("node-serf gets the same responses from gossipd as from Serf", async () => {
    const [serf, gossipd] = await runAgainstBoth(runNodeSerf);
    expect(gossipd).toEqual(serf);
    expect(gossipd).toMatchObject({
      "0 members": "error: Authentication required",
      "1 auth": "error: Invalid authentication token",
      "3 members": { Members: [{ Name: "main", Status: "alive", Tags: { role: "web" } }] },
      answers: [{ Type: "ack" }, { Type: "response", From: "main" }, { Type: "done" }],
    });
  });

  test("serf-rpc gets the same responses from gossipd as from Serf, including leave", async () => {
    const [serf, gossipd] = await runAgainstBoth(runSerfRpc);
    expect(gossipd).toEqual(serf);
    expect(gossipd).toMatchObject({
      "3 members": { Members: [{ Name: "main", Status: "alive" }] },
      done: { Type: "done" },
    });
    for (const agent of agents.values()) expect(await agent.exited).toBe(0);
  });
});
