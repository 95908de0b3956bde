import { describe, expect, test } from "vitest";
import { serfDefaults } from "../../../src/serf/config.ts";
import { SerfCounters } from "../../../src/serf/counters.ts";
import { recordDroppedMessage } from "../../../src/serf/dedup-buffer.ts";
import { createVersionVector, toSerfMember } from "../../../src/serf/membership-record.ts";
import { SerfDelegate } from "../../../src/serf/serf-delegate.ts";
import { encodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import { makeQueryParams, QueryRecorder } from "../../support/cluster/query-recorder.ts";
import { createTestSerfContext } from "../../support/cluster/serf-context.ts";
import { peerAddress, remoteState, SerfHarness } from "../../support/cluster/serf-harness.ts";
import { noBytes } from "../../support/cluster/swim-host.ts";
import { createSerfPeer, createSwimPeer } from "../../support/members.ts";
import { RecordedMeter } from "../../support/metrics/recorded-meter.ts";
import { RecordedLog } from "../../support/recorded-log.ts";

test("starts every counter at zero", () => {
  expect(new Set(Object.values(new SerfCounters()))).toEqual(new Set([0]));
});

test("uses Serf's default timeouts and limits", () => {
  expect(serfDefaults).toMatchObject({
    broadcastTimeout: 5_000,
    leavePropagateDelay: 1_000,
    reapInterval: 15_000,
    reconnectInterval: 30_000,
    flapTimeout: 60_000,
    recentIntentTimeout: 300_000,
    queueCheckInterval: 30_000,
    queueDepthWarning: 128,
    maxQueueDepth: 4_096,
    eventBuffer: 512,
    queryBuffer: 512,
    querySizeLimit: 1_024,
    coalescePeriod: 3_000,
    userCoalescePeriod: 3_000,
    compression: true,
    validateNames: false,
  });
});

test("counts and logs each member event", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receiveAlive("a", 2, { incarnation: 2, tags: { role: "web" } });
  local.receiveDead("a", { incarnation: 2 });
  local.receiveSerf({ kind: "leave", node: "a", ltime: 5, prune: true });
  expect(local.serf.counters).toMatchObject({
    joins: 2,
    updates: 1,
    failures: 1,
    leaves: 1,
    reaps: 1,
    messagesReceived: 1,
  });
  expect(local.node.log.messagesAt("info").slice(1)).toEqual([
    "EventMemberJoin: a 10.0.1.2",
    "EventMemberUpdate: a",
    "EventMemberFailed: a 10.0.1.2",
    "EventMemberLeave (forced): a 10.0.1.2",
    "EventMemberReap (forced): a 10.0.1.2",
  ]);
});

test("reports each member's protocol versions", () => {
  const versions = Uint8Array.of(1, 5, 3, 2, 6, 4);
  expect(toSerfMember({ ...createSwimPeer("a"), versions }, "alive")).toMatchObject({
    protocol: { min: 1, max: 5, current: 3 },
    delegate: { min: 2, max: 6, current: 4 },
  });
  expect([...createVersionVector(4)]).toEqual([1, 5, 2, 2, 5, 4]);
});

test("counts events, queries, acks and responses", () => {
  const local = new SerfHarness();
  local.serf.userEvent(0, "deploy", noBytes, false);
  local.serf.query(0, makeQueryParams(), new QueryRecorder());
  local.serf.respond(0, 1, noBytes);
  expect(local.serf.counters).toMatchObject({
    userEvents: 1,
    queries: 1,
    acksSent: 1,
    responsesSent: 1,
  });
  expect(local.serf.resourceCounts()).toMatchObject({
    eventBytes: 134,
    queriesRemembered: 1,
    queriesOpen: 1,
    namesTold: 1,
  });
});

test.for([
  {
    kind: "event",
    result: "old",
    counter: "tooOld",
    warning: "received old event deploy from time 3 (current: 1)",
  },
  {
    kind: "event",
    result: "full",
    counter: "overflows",
    warning: "deduplication buffer is full; dropping user event",
  },
  {
    kind: "query",
    result: "full",
    counter: "overflows",
    warning: "deduplication buffer is full; dropping query",
  },
  { kind: "event", result: "ignored", counter: undefined, warning: undefined },
] as const)(
  "counts a dropped $kind that is $result as $counter",
  ({ counter, kind, result, warning }) => {
    const log = new RecordedLog();
    const ctx = createTestSerfContext({ log });
    recordDroppedMessage(
      ctx,
      kind,
      { kind: "user-event", ltime: 3, name: "deploy", payload: noBytes, coalesce: false },
      result,
    );
    expect(ctx.counters).toEqual({ ...new SerfCounters(), ...(counter && { [counter]: 1 }) });
    expect(log.lines.map(({ message }) => message)).toEqual(warning ? [warning] : []);
  },
);

describe("SerfDelegate", () => {
  function createDelegate(coordinates = true) {
    const [log, meter] = [new RecordedLog(), new RecordedMeter()];
    const ctx = createTestSerfContext({
      log,
      meter,
      config: { coordinates },
      queries: { handleReply() {} },
      membership: { get: (name) => (name === "a" ? createSerfPeer(name) : undefined) },
    });
    return { ctx, delegate: new SerfDelegate(ctx), log, meter };
  }

  const payload = createDelegate().delegate.ackPayload();

  test.for([
    { title: "an ack with a coordinate", updates: 1 },
    { title: "disabled coordinates", coordinates: false, updates: 0 },
    { title: "an unknown member", name: "b", updates: 0 },
    { title: "an invalid payload", bytes: Uint8Array.of(1, 0xc1), updates: 0 },
    { title: "a rejected round trip", rtt: -1, updates: 0 },
  ])(
    "updates its coordinate $updates times for $title",
    ({ bytes = payload, coordinates = true, name = "a", rtt = 80, updates }) => {
      const { ctx, delegate, meter } = createDelegate(coordinates);
      delegate.handleRoundTrip(createSwimPeer(name), rtt, bytes);
      expect(ctx.coordinates.size).toBe(1 + updates);
      expect(meter.take("serf.coordinate.adjustment-ms").map(Math.round)).toEqual(
        new Array(updates).fill(12),
      );
      expect(delegate.ackPayload() !== undefined).toBe(coordinates);
    },
  );

  const response = (from: string) =>
    encodeSerfMessage({
      kind: "query-response",
      ltime: 1,
      id: 1,
      from,
      flags: 0,
      payload: undefined,
    });

  test.for([
    { title: "a peer's response", bytes: response("a"), isContact: true, levels: [] },
    { title: "its own response", bytes: response("self"), isContact: false, levels: [] },
    {
      title: "a misplaced message",
      bytes: encodeSerfMessage(remoteState()),
      isContact: true,
      levels: ["warn"],
    },
    {
      title: "an unknown message type",
      bytes: Uint8Array.of(99, 0x80),
      isContact: false,
      levels: ["warn"],
    },
    { title: "a truncated message", bytes: Uint8Array.of(0), isContact: false, levels: ["debug"] },
    {
      title: "an oversized message",
      bytes: response("a".repeat(70_000)),
      isContact: false,
      levels: ["debug"],
    },
  ])("treats $title as contact with a peer: $isContact", ({ bytes, isContact, levels }) => {
    const { delegate, log } = createDelegate();
    expect(delegate.handleUserMessage(0, bytes)).toBe(isContact);
    expect(log.lines.map(({ level }) => level)).toEqual(levels);
  });

  test("counts and logs a conflict between two other members", () => {
    const { ctx, delegate, log } = createDelegate();
    delegate.handleConflict(createSwimPeer("a"), peerAddress(2));
    expect([ctx.counters.conflicts, log.messagesAt("warn").length]).toEqual([1, 1]);
  });
});
