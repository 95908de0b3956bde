import { expect } from "vitest";
import type { AgentEvent } from "../../../src/observe/agent-event.ts";
import type { EventHistoryEntry } from "../../../src/observe/event-history.ts";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { eventually, pause } from "../../support/harness/waiting.ts";
import { httpUrl, openEventStream, startHttpAgent } from "../../support/http/http-client.ts";
import { formatGetRequest, RawHttpClient } from "../../support/http/raw-client.ts";

const streamTarget = 500;

/** Short-lived clients that send malformed, oversized, pipelined or unauthorised requests. */
const misbehavingClients: readonly ((agent: Agent) => Promise<void>)[] = [
  async (agent) => {
    const client = await RawHttpClient.open(`${agent.ip}:7380`);
    client.send("\x16\x03\x01 no HTTP at all \r\n\r\n");
    await client.closed;
  },
  async (agent) => {
    const client = await RawHttpClient.open(`${agent.ip}:7380`);
    client.send(formatGetRequest("/", `X: ${"x".repeat(30_000)}\r\n`));
    await client.closed;
  },
  async (agent) => {
    const client = await RawHttpClient.open(`${agent.ip}:7380`);
    client.send(formatGetRequest("/v1/chronicle").repeat(3_000));
    await client.closed;
  },
  async (agent) => {
    const client = await RawHttpClient.open(`${agent.ip}:7380`);
    client.send(formatGetRequest("/v1/members").repeat(10));
    await client.waitForResponses(10);
    client.socket.destroy();
  },
  async (agent) => {
    const body = "x".repeat(200_000);
    const headers = { "content-type": "application/json", authorization: "Bearer wrong" };
    await fetch(`${httpUrl(agent)}/v1/event`, { method: "POST", headers, body }).catch(() => {});
  },
];

/**
 * Opens long-lived connections: event streams, incomplete requests and clients that never read
 * their response.
 */
async function holdOpen(agent: Agent): Promise<RawHttpClient[]> {
  const address = `${agent.ip}:7380`;
  const held: RawHttpClient[] = [];
  for (let count = 0; count < streamTarget; count += 1) {
    const client = await RawHttpClient.open(address);
    client.send(formatGetRequest("/v1/events"));
    if (count % 5 === 0) client.socket.pause();
    held.push(client);
  }
  for (let count = 0; count < 50; count += 1) {
    const [partial, stalled] = [
      await RawHttpClient.open(address),
      await RawHttpClient.open(address),
    ];
    partial.send("GET /v1/members HTTP/1.1\r\nHost: loc");
    stalled.send(formatGetRequest("/v1/openapi.json"));
    stalled.socket.pause();
    held.push(partial, stalled);
  }
  return held;
}

async function readStreamCount(agent: Agent): Promise<number> {
  const text = await (await fetch(`${httpUrl(agent)}/metrics`)).text();
  return Number(/^gossipd_http_streams (\d+)$/m.exec(text)?.[1]);
}

/** Returns the entries of the given kinds from the agent's event history. */
async function readHistory(
  agent: Agent,
  ...kinds: AgentEvent["kind"][]
): Promise<EventHistoryEntry[]> {
  const response = await fetch(`${httpUrl(agent)}/v1/chronicle`);
  const { entries } = (await response.json()) as { entries: EventHistoryEntry[] };
  return entries.filter(({ deed }) => kinds.includes(deed.kind));
}

agentTest(
  "500 event streams and misbehaving HTTP clients do not disturb membership",
  async ({ start }) => {
    const lan = ["-profile=lan"];
    const [a, b, c] = [
      await startHttpAgent(start, lan),
      await startHttpAgent(start, lan, { name: "b" }),
      await startHttpAgent(start, lan, { name: "c" }),
    ];
    await b.cli(["join", a.gossip]);
    await c.cli(["join", a.gossip]);
    const held = await holdOpen(a);
    await eventually(
      "all streams are open",
      async () => (await readStreamCount(a)) === streamTarget,
    );
    const events = await openEventStream(a);
    const end = performance.now() + 4_000;
    let round = 0;
    while (performance.now() < end) {
      await Promise.all(misbehavingClients.flatMap((misbehave) => [misbehave(a), misbehave(a)]));
      round += 1;
      // This event is sent to all 501 streams during the flood.
      await b.cli(["event", "-coalesce=false", `round-${round}`]);
      await pause(100);
    }
    await events.waitFor("user", { name: `round-${round}` });
    const readers = held.slice(0, streamTarget).filter((_, index) => index % 5 !== 0);
    await eventually("every reader has received the event", () =>
      readers.every(({ text }) => text.includes(`"round-${round}"`)),
    );
    const agents = [a, b, c];
    const stalls = await Promise.all(agents.map((agent) => readHistory(agent, "stalled")));
    // A process that is starved of CPU for a second is suspected legitimately.
    const isStarved = stalls.flat().some(({ deed }) => "how" in deed && deed.how === "paused");
    for (const agent of agents) {
      expect(await readHistory(agent, "gone", "moved")).toEqual([]);
      expect(isStarved ? [] : await readHistory(agent, "suspected", "accused")).toEqual([]);
      expect(await agent.statuses()).toEqual({ a: "alive", b: "alive", c: "alive" });
    }
    expect(a.output).not.toMatch(/\[ERR\]/);
    events.close();
    for (const { socket } of held) socket.destroy();
    await eventually("all stream slots are released", async () => (await readStreamCount(a)) === 0);
  },
);
