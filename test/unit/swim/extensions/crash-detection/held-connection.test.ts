import { describe, expect, test, vi } from "vitest";
import { type Millis, minutes, seconds } from "../../../../../src/base/units.ts";
import { type SwimConfig, timingProfiles } from "../../../../../src/swim/config.ts";
import { createWatchPing } from "../../../../../src/swim/extensions/watch-messages.ts";
import type { StreamId } from "../../../../../src/swim/host.ts";
import { deliver, makeDeadMessage, takeDials } from "../../../../support/cluster/swim-fixtures.ts";
import { makeAliveMessage, SwimHarness } from "../../../../support/cluster/swim-host.ts";

/** Disables probes and push/pull, so that every connection is a held one. */
const quiet = { probeInterval: 1e9, pushPullInterval: 1e9 };

/** Starts a node that watches `count` members, and lets it dial them. */
function watchMembers(count: number, overrides: Partial<SwimConfig> = {}): SwimHarness {
  const timing = { ...timingProfiles.lan, ...quiet };
  const gossipExtensions = {
    neighbours: false,
    eagerGossip: false,
    joinStormSync: false,
    earlyPushPull: false,
  };
  const node = SwimHarness.started({
    timing,
    gossipExtensions,
    refusals: true,
    watchConnections: true,
    ...overrides,
  });
  const names = Array.from({ length: count }, (_, index) => `m${index + 2}`);
  for (const name of names) node.receive("10.0.0.2:7946", makeAliveMessage(name));
  node.swim.watcher.watch(node.now, names, () => {});
  node.run(0);
  return node;
}

function takeStream(node: SwimHarness): StreamId {
  return node.takeDial()?.stream as StreamId;
}

/** Acks the node's ping as Serf does, and returns the idle connection that the node opens next. */
function ackLikeSerf(node: SwimHarness): StreamId | undefined {
  node.reply(takeStream(node), { kind: "ack", seq: 0, payload: undefined });
  const dial = node.takeDial();
  expect(dial?.message).toBeUndefined();
  if (dial !== undefined) node.swim.streams.handleConnect(dial.stream);
  return dial?.stream;
}

/** Runs for `duration`, and returns the lowest number of open connections and the longest lifetime. */
function observeConnections(node: SwimHarness, first: StreamId, duration: Millis) {
  const openedAt = new Map([[first, node.now]]);
  const result = { fewest: 1, longest: 0, writes: 0 };
  for (const end = node.now + duration; node.now < end; node.run(50)) {
    for (const output of node.takeOutputs()) {
      if (output.kind === "dial") openedAt.set(output.stream, node.now);
      if (output.kind === "write") result.writes += 1;
      if (output.kind === "close") openedAt.delete(output.stream);
      result.fewest = Math.min(result.fewest, openedAt.size);
    }
    result.longest = Math.max(result.longest, node.now - Math.min(...openedAt.values()));
  }
  return result;
}

test("replaces an idle connection to a Serf agent within 8 s, opening the new one first", () => {
  const node = watchMembers(1);
  const { fewest, longest, writes } = observeConnections(
    node,
    ackLikeSerf(node) as StreamId,
    minutes(2),
  );
  expect({ fewest, writes }).toEqual({ fewest: 1, writes: 0 });
  expect(longest).toBeLessThanOrEqual(seconds(8));
});

test("keeps a connection that a gossipd agent holds open for most of a minute", () => {
  const node = watchMembers(1);
  node.reply(takeStream(node), { kind: "ack", seq: 1, payload: Uint8Array.of(1, 0, 9) });
  node.run(seconds(50));
  expect(node.takeOutputs().filter(({ kind }) => kind !== "packet")).toEqual([]);
});

test("renews the connection to a gossipd agent 4 times in 11 minutes", () => {
  const payload = Uint8Array.of(1, 0, 9);
  const node = watchMembers(1);
  for (; node.now < minutes(11); node.run(100)) {
    const dial = node.takeDial();
    if (dial !== undefined) node.reply(dial.stream, { kind: "ack", seq: 1, payload });
  }
  expect(node.swim.counters.streamsDialled).toBe(1 + 4);
});

test("stops opening idle connections to a running peer that closes them early", () => {
  const node = watchMembers(1);
  for (let closes = 0; closes < 2; closes += 1) {
    const idle = ackLikeSerf(node);
    expect(idle).toBeDefined();
    node.run(seconds(1));
    node.swim.streams.handleClose(node.now, idle as StreamId, undefined);
    node.run(0);
  }
  expect(ackLikeSerf(node)).toBeUndefined();
});

test("keeps opening idle connections to a Serf agent that restarts now and then", () => {
  const node = watchMembers(1);
  for (let restarts = 0; restarts < 3; restarts += 1) {
    expect(ackLikeSerf(node)).toBeDefined();
    node.run(seconds(8));
    const renewed = takeStream(node);
    node.swim.streams.handleConnect(renewed);
    node.run(seconds(1));
    node.swim.streams.handleClose(node.now, renewed, undefined);
    node.receive("10.0.0.2:7946", makeAliveMessage("m2", { incarnation: 2 + restarts }));
    node.run(0);
  }
  expect(ackLikeSerf(node)).toBeDefined();
});

test("keeps opening idle connections if the peer timed out during a local pause", () => {
  const node = watchMembers(1);
  const idle = ackLikeSerf(node) as StreamId;
  node.now += seconds(11);
  node.swim.streams.handleClose(node.now, idle, undefined);
  node.run(0);
  expect(ackLikeSerf(node)).toBeDefined();
});

test("opens no idle connection with the local profile, whose stream timeout is too short", () => {
  const node = watchMembers(1, { timing: { ...timingProfiles.local, ...quiet } });
  expect(ackLikeSerf(node)).toBeUndefined();
});

test("redials if the dying listener accepts the first new connection", () => {
  const node = watchMembers(1);
  const { streams, watcher } = node.swim;
  streams.handleClose(node.now, ackLikeSerf(node) as StreamId, undefined);
  node.run(0);
  const accepted = takeStream(node);
  streams.handleConnect(accepted);
  streams.handleClose(node.now, accepted, "connection reset by peer");
  expect(watcher.isSuspected("m2")).toBe(false);
  node.run(5);
  streams.handleClose(node.now, takeStream(node), "connection refused", true);
  expect(watcher.isSuspected("m2")).toBe(true);
});

test("backs off without suspecting a member whose host has always refused connections", () => {
  const node = watchMembers(1);
  for (let step = 0; step < 1_200; step += 1) {
    const dial = node.takeDial();
    if (dial !== undefined) node.swim.streams.handleClose(node.now, dial.stream, "refused", true);
    expect(node.swim.watcher.isSuspected("m2")).toBe(false);
    node.run(100);
  }
  expect(node.swim.counters.streamsDialled).toBeLessThan(10);
});

test("holds connections to at most 100 members", () => {
  expect(watchMembers(300).swim.resourceCounts().openStreams).toBe(100);
});

test("keeps a watcher's connection open for 270 s", () => {
  const node = SwimHarness.started();
  expect(node.request(createWatchPing(0, "me", "m2"))).toEqual({
    reply: { kind: "ack", seq: 0, payload: Uint8Array.of(1, 40_000 >> 8, 40_000 & 0xff) },
    closed: false,
  });
  node.run(seconds(269));
  expect(node.swim.resourceCounts().openStreams).toBe(1);
  node.run(seconds(2));
  expect(node.swim.resourceCounts().openStreams).toBe(0);
});

test("closes a watcher's connection that is meant for another node", () => {
  const node = SwimHarness.started();
  expect(node.request(createWatchPing(0, "other", "m2"))).toEqual({
    reply: undefined,
    closed: true,
  });
});

test("keeps watching an established member when new ones take its place on the ring", () => {
  const node = watchMembers(1, { watchConnections: false, neighbourConnections: true });
  const established = takeStream(node);
  node.run(seconds(11));
  for (let number = 10; number < 50; number += 1) {
    node.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  node.run(seconds(1));
  expect(node.swim.resourceCounts().openStreams).toBe(4);
  node.run(seconds(10));
  expect(node.swim.resourceCounts().openStreams).toBe(3);
  expect(node.takeOutputs()).toContainEqual({ kind: "close", stream: established });
});

const holdAck = { kind: "ack", seq: 1, payload: Uint8Array.of(1, 0, 9) } as const;

/** Returns the time until the node dials again, and the new stream. */
function awaitDial(node: SwimHarness): { delay: Millis; stream: StreamId } {
  const start = node.now;
  for (;;) {
    const dial = node.takeDial();
    if (dial !== undefined) return { delay: node.now - start, stream: dial.stream };
    node.run((node.host.timers.deadline() as number) - node.now);
  }
}

test.for([
  { isRefused: false, delays: [0, 5, 25, 250, 500, 1_000, 4_000, 15_000, 60_000, 60_000] },
  { isRefused: true, delays: [250, 500, 1_000] },
])("redials after $delays ms (refused: $isRefused)", ({ delays, isRefused }) => {
  const node = watchMembers(1);
  let stream = takeStream(node);
  for (const expected of delays) {
    node.swim.streams.handleClose(node.now, stream, "failed", isRefused);
    const next = awaitDial(node);
    expect(next.delay).toBeCloseTo(expected);
    stream = next.stream;
  }
  expect(node.swim.watcher.isSuspected("m2")).toBe(false);
});

test.for([
  { isConnected: true, lifetime: 1_000, delay: 0 },
  { isConnected: true, lifetime: 999, delay: 500 },
  { isConnected: false, lifetime: 1_000, delay: 500 },
])(
  "redials after $delay ms if the attempt after a refusal lasts $lifetime ms (connected: $isConnected)",
  ({ delay, isConnected, lifetime }) => {
    const node = watchMembers(1);
    node.swim.streams.handleClose(node.now, takeStream(node), "refused", true);
    const { stream } = awaitDial(node);
    if (isConnected) node.swim.streams.handleConnect(stream);
    node.run(lifetime);
    node.swim.streams.handleClose(node.now, stream, "reset");
    expect(awaitDial(node).delay).toBeCloseTo(delay);
  },
);

test("replaces an acked connection shortly before a minute has passed", () => {
  const node = watchMembers(1);
  node.reply(takeStream(node), holdAck);
  const { delay } = awaitDial(node);
  expect(delay).toBeGreaterThanOrEqual(53_500);
  expect(delay).toBeLessThan(59_500);
});

test.for([
  { ends: ["close", "close"], canIdle: false },
  { ends: ["close"], canIdle: true },
  { ends: ["close", "restart"], canIdle: true },
  { ends: ["close", "expire", "close"], canIdle: true },
])(
  "opens idle connections to a Serf agent: $canIdle, after they ended with $ends",
  ({ canIdle, ends }) => {
    const node = watchMembers(1);
    const { streams } = node.swim;
    const ack = (stream: StreamId) => {
      node.reply(stream, { kind: "ack", seq: 1, payload: undefined });
      return node.takeDial()?.stream as StreamId;
    };
    let idle = ack(takeStream(node));
    for (const end of ends) {
      streams.handleConnect(idle);
      if (end === "expire") {
        idle = awaitDial(node).stream;
        node.run(500);
        continue;
      }
      streams.handleClose(node.now, idle, "reset");
      if (end === "restart") streams.handleClose(node.now, awaitDial(node).stream, "refused", true);
      idle = ack(awaitDial(node).stream);
    }
    expect(idle !== undefined).toBe(canIdle);
  },
);

describe("a refusal by a member that was reachable", () => {
  function refuse() {
    const node = watchMembers(1);
    const onChange = vi.fn();
    node.swim.watcher.watch(node.now, ["m2", "me"], onChange);
    const stream = takeStream(node);
    node.reply(stream, holdAck);
    node.swim.streams.handleClose(node.now, stream, "reset");
    node.swim.streams.handleClose(node.now, awaitDial(node).stream, "refused", true);
    return { node, onChange, isSuspected: () => node.swim.watcher.isSuspected("m2") };
  }

  test("raises a local suspicion for two probe intervals, which further refusals do not extend", () => {
    const { isSuspected, node, onChange } = refuse();
    expect([isSuspected(), onChange.mock.calls.length]).toEqual([true, 1]);
    const expiresAt = node.now + 2 * quiet.probeInterval;
    node.swim.streams.handleClose(node.now, awaitDial(node).stream, "refused", true);
    node.host.timers.runDue(expiresAt - 1);
    expect(isSuspected()).toBe(true);
    node.host.timers.runDue(expiresAt);
    expect([isSuspected(), onChange.mock.calls.length]).toEqual([false, 2]);
  });

  test.for<[string, (node: SwimHarness) => void]>([
    ["is declared dead", (node) => deliver(node, makeDeadMessage("m2"))],
    ["is no longer watched", (node) => node.swim.watcher.watch(node.now, [], () => {})],
  ])("is disregarded, and the member is not dialled again, once it %s", ([, change]) => {
    const { isSuspected, node } = refuse();
    node.run(1_000);
    change(node);
    expect(isSuspected()).toBe(false);
    node.run(1_000);
    node.takeOutputs();
    node.run(minutes(2));
    expect(takeDials(node)).toEqual([]);
  });
});
