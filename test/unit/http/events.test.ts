import { once } from "node:events";
import type { Socket } from "node:net";
import { expect, test } from "vitest";
import { EventReplayBuffer } from "../../../src/http/event-replay-buffer.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { formatGetRequest, RawHttpClient } from "../../support/http/raw-client.ts";
import { fixedTime, type HttpFixture, startHttpFixture } from "../../support/http/scripted-host.ts";

/** A raw SSE client that exposes the full response text. */
class SseClient {
  readonly #client: RawHttpClient;

  private constructor(client: RawHttpClient) {
    this.#client = client;
  }

  static async open({ address }: HttpFixture, query = "", headers = ""): Promise<SseClient> {
    const client = await RawHttpClient.open(address);
    client.send(formatGetRequest(`/v1/events${query}`, headers));
    await eventually("the stream has opened", () => client.text.includes("retry: "), {
      interval: 5,
    });
    return new SseClient(client);
  }

  get socket(): Socket {
    return this.#client.socket;
  }

  get text(): string {
    return this.#client.text;
  }

  get names(): string[] {
    return [...this.text.matchAll(/^event: (\w+)$/gm)].map(([, name = ""]) => name);
  }

  /** Names of the user events received so far. */
  get userEventNames(): string[] {
    return [...this.text.matchAll(/"name":"([^"]*)"/g)].map(([, name = ""]) => name);
  }

  get lastId(): string {
    return [...this.text.matchAll(/^id: (\S+)$/gm)].at(-1)?.[1] ?? "";
  }

  async expectUserEvents(...names: string[]): Promise<void> {
    await eventually(
      `the client has received ${names}`,
      () => this.userEventNames.length >= names.length,
      {
        interval: 5,
        last: () => this.text,
      },
    );
    expect(this.userEventNames).toEqual(names);
  }
}

function emitUserEvent({ host }: HttpFixture, name: string, size = 0): void {
  const payload = Buffer.alloc(size, "x");
  host.api.emit({ kind: "user", ltime: 1, name, payload, coalesce: false });
}

test("a new stream receives only events that occur after it opens", async () => {
  const fixture = await startHttpFixture();
  emitUserEvent(fixture, "before");
  const reader = await SseClient.open(fixture);
  emitUserEvent(fixture, "one");
  emitUserEvent(fixture, "two");
  await reader.expectUserEvents("one", "two");
  expect(fixture.server.stats.streams).toBe(1);
});

test("a reconnecting client receives each missed event once", async () => {
  const fixture = await startHttpFixture();
  const reader = await SseClient.open(fixture);
  emitUserEvent(fixture, "one");
  await reader.expectUserEvents("one");
  reader.socket.destroy();
  emitUserEvent(fixture, "two");
  emitUserEvent(fixture, "three");
  const resumed = await SseClient.open(fixture, "", `Last-Event-ID: ${reader.lastId}\r\n`);
  await resumed.expectUserEvents("two", "three");
  expect(resumed.names).not.toContain("reset");
  const byParameter = await SseClient.open(fixture, `?since=${reader.lastId}`);
  await byParameter.expectUserEvents("two", "three");
});

test("a client can resume even if it had received no event", async () => {
  const fixture = await startHttpFixture();
  const reader = await SseClient.open(fixture);
  reader.socket.destroy();
  emitUserEvent(fixture, "one");
  const resumed = await SseClient.open(fixture, "", `Last-Event-ID: ${reader.lastId}\r\n`);
  await resumed.expectUserEvents("one");
});

test("starts the stream at the timestamp given in the since parameter", async () => {
  const fixture = await startHttpFixture();
  emitUserEvent(fixture, "one");
  await (await SseClient.open(fixture, `?since=${fixedTime}`)).expectUserEvents("one");
  const later = await SseClient.open(fixture, "?since=2030-01-01");
  emitUserEvent(fixture, "two");
  await later.expectUserEvents("two");
});

test.for([
  { of: "an earlier agent run", id: "0123456789ab-1", why: "restarted" },
  { of: "another server", id: "17", why: "restarted" },
])("sends a reset event when Last-Event-ID comes from $of", async ({ id, why }) => {
  const fixture = await startHttpFixture();
  emitUserEvent(fixture, "before");
  const reader = await SseClient.open(fixture, "", `Last-Event-ID: ${id}\r\n`);
  emitUserEvent(fixture, "one");
  await reader.expectUserEvents("one");
  expect(reader.text).toContain(`event: reset\ndata: {"why":"${why}"}`);
});

test("sends a reset event when Last-Event-ID has been evicted from the replay buffer", async () => {
  const fixture = await startHttpFixture({ eventBytes: 2_000 });
  const reader = await SseClient.open(fixture);
  for (let count = 0; count < 20; count += 1) emitUserEvent(fixture, "missed", 100);
  const late = await SseClient.open(fixture, "", `Last-Event-ID: ${reader.lastId}\r\n`);
  emitUserEvent(fixture, "one");
  await late.expectUserEvents("one");
  expect(late.text).toContain('{"why":"forgotten"}');
});

test("sends keep-alive comments on an idle stream", async () => {
  const fixture = await startHttpFixture({ heartbeat: 10 });
  const reader = await SseClient.open(fixture);
  await eventually("a keep-alive comment arrives", () => reader.text.includes("\n:\n\n"), {
    interval: 5,
  });
});

test("disconnects a stalled client without affecting the others", async () => {
  const fixture = await startHttpFixture({
    eventBytes: 100_000_000,
    heartbeat: 10,
    stallTimeout: 300,
  });
  const [slow, fast] = [await SseClient.open(fixture), await SseClient.open(fixture)];
  slow.socket.pause();
  const closed = once(slow.socket, "close");
  let sent = 0;
  await eventually(
    "the stalled client is disconnected",
    () => {
      sent += 1;
      emitUserEvent(fixture, `${sent}`, 50_000);
      return fixture.server.stats.streamsCut > 0;
    },
    { interval: 1 },
  );
  await eventually(
    "the fast client has received all events",
    () => fast.userEventNames.at(-1) === `${sent}`,
    {
      interval: 20,
    },
  );
  expect(fast.userEventNames).toHaveLength(sent);
  expect(fixture.server.stats).toMatchObject({ streams: 1, streamsCut: 1 });
  slow.socket.resume();
  await closed;
});

test("sends a reset event when a burst of events overflows the replay buffer", async () => {
  const fixture = await startHttpFixture({ eventBytes: 2_000 });
  const reader = await SseClient.open(fixture);
  for (let count = 0; count < 20; count += 1) emitUserEvent(fixture, "missed", 100);
  await eventually("the reset is received", () => reader.text.includes('{"why":"forgotten"}'), {
    interval: 5,
  });
  emitUserEvent(fixture, "one");
  await reader.expectUserEvents("one");
});

test("sends a reset event to a slow client whose unread events were evicted from the replay buffer", async () => {
  const fixture = await startHttpFixture({ eventBytes: 100_000 });
  const slow = await SseClient.open(fixture);
  slow.socket.pause();
  for (let count = 0; count < 400; count += 1) {
    emitUserEvent(fixture, "much", 50_000);
    await new Promise((resolve) => setImmediate(resolve));
  }
  slow.socket.resume();
  await eventually("the reset is received", () => slow.text.includes('{"why":"forgotten"}'), {
    interval: 5,
  });
  expect(fixture.server.stats.streamsCut).toBe(0);
});

test("responds 503 at the stream limit until a stream closes", async () => {
  const fixture = await startHttpFixture({ streams: 2 });
  const [first] = [await SseClient.open(fixture), await SseClient.open(fixture)];
  const refused = await fetch(`${fixture.url}/v1/events`);
  expect([refused.status, refused.headers.get("retry-after")]).toEqual([503, "2"]);
  first?.socket.destroy();
  await eventually("a stream slot is free", () => fixture.server.stats.streams === 1, {
    interval: 5,
  });
  emitUserEvent(fixture, "before");
  await SseClient.open(fixture);
  expect(fixture.server.stats.streams).toBe(2);
});

test("delivers every event to 120 concurrent clients", async () => {
  const fixture = await startHttpFixture();
  const readers = await Promise.all(Array.from({ length: 120 }, () => SseClient.open(fixture)));
  const names = Array.from({ length: 30 }, (_, index) => `${index}`);
  for (const name of names) emitUserEvent(fixture, name);
  await Promise.all(readers.map((reader) => reader.expectUserEvents(...names)));
});

test("closing the server flushes and ends all streams and unsubscribes from the agent", async () => {
  const fixture = await startHttpFixture();
  const reader = await SseClient.open(fixture);
  const closed = once(reader.socket, "close");
  emitUserEvent(fixture, "the last");
  await fixture.server.close();
  await closed;
  expect(reader.userEventNames).toEqual(["the last"]);
  expect([fixture.host.listenerCount, fixture.host.api.subscriptions]).toEqual([0, 0]);
});

test("HEAD returns the stream headers without opening a stream", async () => {
  const fixture = await startHttpFixture();
  const response = await fetch(`${fixture.url}/v1/events`, { method: "HEAD" });
  expect(response.headers.get("content-type")).toMatch("text/event-stream");
  expect(fixture.server.stats.streams).toBe(0);
});

test("EventReplayBuffer evicts old events at its size limit but always keeps the latest event", () => {
  const log = new EventReplayBuffer(1_000);
  const append = (name: string) =>
    log.append("query", fixedTime, { at: fixedTime, name, ltime: 1 });
  for (let count = 0; count < 1_000; count += 1) append("x");
  const tail = log.readFrom(log.nextSeq, 0);
  expect(tail).toEqual({ text: "", next: 1_001 });
  expect(log.readFrom(1, 10_000)).toBeUndefined();
  expect(log.resumeSince(fixedTime).seq).toBeGreaterThan(980);
  append("y".repeat(5_000));
  expect(log.readFrom(1_001, 1)?.text).toContain("yyy");
  expect(log.readFrom(1_000, 1)).toBeUndefined();
});

test("EventReplayBuffer returns a reset event when asked to replay from before its oldest event", () => {
  const log = new EventReplayBuffer(1_000);
  const append = (time: string) => log.append("query", time, { at: time, name: "x", ltime: 1 });
  append("2026-01-01T00:00:01.000Z");
  expect(log.resumeSince("2026-01-01").reset).toBeUndefined();
  for (let count = 0; count < 100; count += 1) append("2026-01-01T00:00:02.000Z");
  append("2026-01-01T00:00:03.000Z");
  expect(log.resumeSince("2026-01-01").reset).toEqual({ why: "forgotten" });
  expect(log.resumeSince("2026-01-01T00:00:03").reset).toBeUndefined();
  expect(log.resumeSince("2026-01-02").reset).toBeUndefined();
});

test("EventReplayBuffer escapes newlines so that event data cannot inject another event", () => {
  const log = new EventReplayBuffer(10_000);
  log.append("query", fixedTime, { at: fixedTime, name: "a\n\nevent: evil\r\nü", ltime: 1 });
  expect(log.readFrom(1, 1)?.text.match(/^event:/gm)).toHaveLength(1);
});
