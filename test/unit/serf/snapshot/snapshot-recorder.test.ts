import { describe, expect, test } from "vitest";
import { acceptAll } from "../../../../src/serf/remote-filter.ts";
import {
  formatCompactedSnapshot,
  formatSnapshotRecord,
} from "../../../../src/serf/snapshot/snapshot.ts";
import { replaySnapshot } from "../../../../src/serf/snapshot/snapshot-replay.ts";
import { timingProfiles } from "../../../../src/swim/config.ts";
import { encodeQueryFilter } from "../../../../src/wire/serf-codec.ts";
import { emptySnapshot } from "../../../support/cluster/serf-cluster.ts";
import { peerAddress, remoteState, SerfHarness } from "../../../support/cluster/serf-harness.ts";

const text = (value: string): Uint8Array => Uint8Array.from(Buffer.from(value));

/** Returns the snapshot lines recorded since the last call. */
function takeLines({ node }: SerfHarness): string[] {
  return node.records.splice(0).map((record) => formatSnapshotRecord(record)?.trimEnd() ?? "");
}

function startRecording(): SerfHarness {
  const local = new SerfHarness({ snapshot: emptySnapshot });
  expect(takeLines(local)).toEqual(["alive: self 10.0.0.1:7946"]);
  return local;
}

test("records nothing if snapshots are disabled", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 1);
  local.receiveSerf({ kind: "join", ltime: 7, node: "a" });
  local.serf.userEvent(local.cluster.now, "deploy", text(""), false);
  local.run(1_000);
  local.serf.leave(local.cluster.now, () => {});
  local.run(10_000);
  expect(takeLines(local)).toEqual([]);
});

test("records joins, failures and leaves immediately", () => {
  const local = startRecording();
  local.receiveAlive("a b", 1);
  expect(takeLines(local)).toEqual(["alive: a b 10.0.1.1:7946"]);
  local.receiveDead("a b");
  expect(takeLines(local)).toEqual(["not-alive: a b"]);
  local.receiveAlive("a b", 1, { incarnation: 2 });
  local.receiveSerf({ kind: "leave", ltime: 9, node: "a b", prune: false });
  local.receiveDead("a b", { incarnation: 2, from: "a b" });
  expect(takeLines(local)).toEqual(["alive: a b 10.0.1.1:7946", "not-alive: a b", "clock: 9"]);
});

test("does not record reaps or tag updates", () => {
  const local = startRecording();
  local.receiveAlive("a", 1);
  local.receiveDead("a");
  takeLines(local);
  local.serf.forceLeave(local.cluster.now, "a", true, () => {});
  local.cluster.flush(local.node);
  expect(local.serf.members().map(({ name }) => name)).toEqual(["self"]);
  local.receiveAlive("b", 2);
  local.receiveAlive("b", 2, { incarnation: 2, tags: { role: "web" } });
  local.run(1_000);
  expect(takeLines(local)).toEqual(["not-alive: a", "clock: 1", "alive: b 10.0.1.2:7946"]);
});

test("writes a not-alive snapshot record for a member that is pruned while leaving", () => {
  // Disable probes so that the member stays alive until it is pruned.
  const timing = { ...timingProfiles.lan, probeInterval: 1_000_000 };
  const local = new SerfHarness({ snapshot: emptySnapshot, timing });
  local.receiveAlive("a", 1);
  local.receiveSerf({ kind: "leave", ltime: 9, node: "a", prune: true });
  takeLines(local);
  local.run(10_000);
  expect(local.serf.members().map(({ name }) => name)).toEqual(["self"]);
  expect(takeLines(local)).toContain("not-alive: a");
});

test("records a member's new address, unlike Serf", () => {
  const local = startRecording();
  local.receiveAlive("a", 1);
  local.receiveAlive("a", 2, { incarnation: 2 });
  local.run(2_000);
  expect(takeLines(local)).toEqual([
    "alive: a 10.0.1.1:7946",
    "not-alive: a",
    "alive: a 10.0.1.2:7946",
  ]);
});

test("records the member clock once, within 500 ms after it advances", () => {
  const local = startRecording();
  local.receiveSerf({ kind: "join", ltime: 41, node: "x" });
  expect(takeLines(local)).toEqual([]);
  local.run(500);
  expect(takeLines(local)).toEqual(["clock: 41"]);
  local.run(5_000);
  expect(takeLines(local)).toEqual([]);
});

test("records the event clock before coalescing, and only when it advances", () => {
  const local = startRecording();
  const event = { kind: "user-event", name: "deploy", payload: text("x"), coalesce: true } as const;
  local.receiveSerf({ ...event, ltime: 5 });
  local.receiveSerf({ ...event, ltime: 5 });
  local.receiveSerf({ ...event, ltime: 3 });
  expect(local.node.events).toEqual([]);
  expect(takeLines(local)).toEqual(["event-clock: 5"]);
});

test("records the query clock for matching queries, including internal ones", () => {
  const local = startRecording();
  const query = {
    kind: "query",
    id: 1,
    ...peerAddress(50),
    sourceNode: "asker",
    filters: undefined,
    flags: 0,
    relayFactor: 0,
    timeout: 10_000,
    name: "load",
    payload: undefined,
  } as const;
  local.receiveSerf({ ...query, ltime: 4 });
  local.receiveSerf({ ...query, ltime: 6, name: "_serf_ping" });
  const nonMatchingFilters = [encodeQueryFilter({ kind: "nodes", nodes: ["other"] })];
  local.receiveSerf({ ...query, ltime: 8, filters: nonMatchingFilters });
  expect(takeLines(local)).toEqual(["query-clock: 4", "query-clock: 6"]);
});

test("records nothing but the member and event clocks after the local node leaves", () => {
  const local = startRecording();
  local.receiveAlive("a", 1);
  takeLines(local);
  local.serf.leave(local.cluster.now, () => {});
  local.cluster.flush(local.node);
  expect(takeLines(local)).toEqual(["leave"]);
  local.receiveDead("a");
  local.receiveAlive("b", 2);
  local.receiveSerf({
    kind: "user-event",
    ltime: 9,
    name: "x",
    payload: undefined,
    coalesce: false,
  });
  local.run(10_000);
  expect(local.serf.state).toBe("left");
  expect(takeLines(local)).toEqual(["event-clock: 9", "clock: 1"]);
});

test("delivers exactly the recorded user events when delivery stops", () => {
  const local = startRecording();
  const event = { kind: "user-event", payload: undefined } as const;
  local.receiveSerf({ ...event, ltime: 5, name: "coalesced", coalesce: true });
  local.serf.stopDeliveringUserEvents(local.cluster.now);
  local.receiveSerf({ ...event, ltime: 6, name: "remote", coalesce: false });
  local.serf.userEvent(local.cluster.now, "local", text(""), false);
  local.cluster.flush(local.node);
  expect(local.node.events).toMatchObject([{ kind: "user", name: "coalesced" }]);
  expect(takeLines(local)).toEqual(["event-clock: 5"]);
  expect(local.serf.stats()).toMatchObject({ eventQueue: 3 });
});

test("leaves a late user event to the next start if an old event is skipped during the stop", () => {
  const local = startRecording();
  local.receiveAlive("peer", 2);
  local.serf.stopDeliveringUserEvents(local.cluster.now);
  const events = [
    { ltime: 4, events: [{ name: "old", payload: undefined, age: 3_600_000 }] },
    { ltime: 6, events: [{ name: "late", payload: undefined, age: 0 }] },
  ];
  const state = remoteState({ eventLtime: 7, events });
  local.pushPull(state);

  const restarted = new SerfHarness({ snapshot: local.node.snapshot });
  restarted.pushPull(state, true);
  expect(local.node.events.filter(({ kind }) => kind === "user")).toEqual([]);
  expect(restarted.node.events).toMatchObject([{ kind: "user", name: "late" }]);
});

test.for([
  { ltimes: [6, 5], refused: undefined, isStopping: true, count: 2, lines: ["event-clock: 4"] },
  { ltimes: [5, 7], refused: 6, isStopping: true, count: 1, lines: ["event-clock: 6"] },
  { ltimes: [5, 6], refused: 6, isStopping: true, count: 0, lines: [] },
  { ltimes: [5], refused: undefined, isStopping: false, count: 0, lines: [] },
  { ltimes: [], refused: undefined, isStopping: true, count: 0, lines: [] },
])(
  "deferring the events $ltimes records $lines with refused=$refused and isStopping=$isStopping",
  ({ count, isStopping, lines, ltimes, refused }) => {
    const local = startRecording();
    const event = { kind: "user-event", payload: undefined, coalesce: false } as const;
    local.serf.setRemoteFilter({ ...acceptAll, acceptsEvent: (_, name) => name !== "refused" });
    for (const ltime of ltimes) local.receiveSerf({ ...event, ltime, name: "deploy" });
    if (refused !== undefined) local.receiveSerf({ ...event, ltime: refused, name: "refused" });
    if (isStopping) local.serf.stopDeliveringUserEvents(local.cluster.now);
    takeLines(local);
    expect(local.serf.deferUserEvents(local.cluster.now, ltimes)).toBe(count);
    local.cluster.flush(local.node);
    expect(takeLines(local)).toEqual(lines);
  },
);

describe("a node that has deferred the events 3 to 5", () => {
  const slot = (ltime) => ({ ltime, events: [{ name: `v${ltime}`, payload: undefined, age: 0 }] });
  const peerState = remoteState({ eventLtime: 8, events: [2, 3, 4, 5, 7].map(slot) });
  const listDelivered = ({ node }: SerfHarness) =>
    node.events.filter(({ kind }) => kind === "user").map(({ ltime, name }) => `${name}@${ltime}`);

  function receiveEvent(local: SerfHarness, ltime: number): void {
    local.receiveSerf({ kind: "user-event", ltime, name: `v${ltime}`, coalesce: false });
  }

  function restart(): SerfHarness {
    const local = startRecording();
    local.receiveAlive("peer", 2);
    for (const ltime of [2, 3, 4, 5]) receiveEvent(local, ltime);
    local.serf.stopDeliveringUserEvents(local.cluster.now);
    local.serf.deferUserEvents(local.cluster.now, [3, 4, 5]);
    local.cluster.flush(local.node);
    const text = formatCompactedSnapshot(local.node.snapshot);
    return new SerfHarness({ snapshot: replaySnapshot(text, false) });
  }

  test("delivers them in order when it rejoins, even from a compacted snapshot", () => {
    const local = restart();
    local.pushPull(peerState, true);
    expect(listDelivered(local)).toEqual(["v3@3", "v4@4", "v5@5", "v7@7"]);
  });

  test("marks them as deferred, unlike a newer event", () => {
    const local = restart();
    local.pushPull(peerState, true);
    const marked = local.node.events.filter((event) => event.wasDeferred);
    expect(marked.map(({ ltime }) => ltime)).toEqual([3, 4, 5]);
  });

  test("gives its own new event a later time, and does not deliver them after it", () => {
    const local = restart();
    local.serf.userEvent(local.cluster.now, "own", text(""), false);
    local.pushPull(peerState, true);
    expect(listDelivered(local)).toEqual(["own@6", "v7@7"]);
  });

  test.for([
    { gossiped: 4, delivered: ["v4@4", "v5@5", "v7@7"] },
    { gossiped: 9, delivered: ["v9@9", "v7@7"] },
  ])("delivers $delivered if event $gossiped arrives first", ({ delivered, gossiped }) => {
    const local = restart();
    receiveEvent(local, gossiped);
    local.pushPull(peerState, true);
    expect(listDelivered(local)).toEqual(delivered);
  });
});

test("delivers only user events that are newer than the snapshot", () => {
  const snapshot = { ...emptySnapshot, clock: 12, eventClock: 7, queryClock: 3 };
  const local = new SerfHarness({ snapshot, replay: true });
  expect(local.serf.stats()).toMatchObject({ memberTime: 13, eventTime: 8, queryTime: 4 });
  const named = (name: string) => [{ name, payload: undefined }];
  const events = [
    { ltime: 6, events: named("old") },
    { ltime: 7, events: named("last") },
    { ltime: 8, events: named("new") },
  ];
  local.pushPull(remoteState({ eventLtime: 9, events }), true);
  expect(local.node.events).toMatchObject([{ kind: "user", ltime: 8, name: "new" }]);
  local.run(1_000);
  // The first push/pull repeats the clock.
  expect(takeLines(local)).toEqual([
    "alive: self 10.0.0.1:7946",
    "event-clock: 8",
    "event-clock: 8",
  ]);
});

test("keeps the members and records late events when a node leaves for a restart", () => {
  const local = new SerfHarness({ snapshot: emptySnapshot });
  local.receiveAlive("peer", 2);
  local.serf.leave(local.cluster.now, () => {}, "restart");
  local.receiveDead("peer", { from: "peer" });
  local.receiveSerf({
    kind: "user-event",
    ltime: 4,
    name: "x",
    payload: undefined,
    coalesce: false,
  });
  local.run(10_000);
  expect([...local.node.snapshot.alive.keys()]).toEqual(["self", "peer"]);
  expect(local.node.snapshot.eventClock).toBe(4);
});

test("neither delivers nor rebroadcasts a query that predates the snapshot's query clock", () => {
  const snapshot = { ...emptySnapshot, queryClock: 3 };
  const local = new SerfHarness({ snapshot });
  const query = {
    kind: "query",
    id: 1,
    ...peerAddress(50),
    sourceNode: "asker",
    filters: undefined,
    flags: 1,
    relayFactor: 0,
    timeout: 10_000,
    name: "load",
    payload: undefined,
  } as const;
  local.receiveSerf({ ...query, ltime: 3 });
  expect(local.node.events).toEqual([]);
  expect(local.serf.stats().queryQueue).toBe(0);
  local.receiveSerf({ ...query, ltime: 4 });
  expect(local.node.events).toMatchObject([{ kind: "query", ltime: 4 }]);
});
