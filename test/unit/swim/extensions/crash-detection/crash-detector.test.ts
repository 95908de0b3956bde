import { describe, expect, test } from "vitest";
import { type Millis, seconds } from "../../../../../src/base/units.ts";
import { handleAlive } from "../../../../../src/swim/alive.ts";
import {
  noGossipExtensions,
  type SwimConfig,
  timingProfiles,
} from "../../../../../src/swim/config.ts";
import { createSwimContext, type SwimContext } from "../../../../../src/swim/context.ts";
import { CrashDetector } from "../../../../../src/swim/extensions/crash-detection/crash-detector.ts";
import { createWatchPing } from "../../../../../src/swim/extensions/watch-messages.ts";
import type { StreamId } from "../../../../../src/swim/host.ts";
import type { SwimMember } from "../../../../../src/swim/members/member.ts";
import { handleDeadMessage } from "../../../../../src/swim/suspect-dead.ts";
import type { PacketMessage } from "../../../../../src/wire/swim-messages.ts";
import {
  listPeers,
  makeDeadMessage,
  readLog,
  takeMessages,
} from "../../../../support/cluster/swim-fixtures.ts";
import { makeAliveMessage, noBytes, SwimHarness } from "../../../../support/cluster/swim-host.ts";

const localPort = 40_000;

const addressOf = (name: string): string => `10.0.0.${name.slice(1)}:7946`;

const holdAck = (port: number) =>
  ({ kind: "ack", seq: 1, payload: Uint8Array.of(1, port >> 8, port & 0xff) }) as const;

/** Starts a node with the peers m2, m3, ... that has connected to m2. It sends no regular probes. */
function connectToMember(peerCount = 9, overrides: Partial<SwimConfig> = {}) {
  const node = SwimHarness.started({
    timing: { ...timingProfiles.lan, probeInterval: 1e9, pushPullInterval: 1e9 },
    gossipExtensions: noGossipExtensions,
    refusals: true,
    watchConnections: true,
    ...overrides,
  });
  for (let number = 2; number < 2 + peerCount; number += 1)
    node.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  node.swim.watcher.watch(node.now, ["m2"], () => {});
  node.run(0);
  const stream = node.takeDial()?.stream as StreamId;
  node.swim.streams.handleConnect(stream, localPort);
  return { node, stream };
}

/** Like {@link connectToMember}, but m2 then acks and closes the connection. */
function startCheck(peerCount?: number): SwimHarness {
  const { node, stream } = connectToMember(peerCount);
  node.reply(stream, holdAck(localPort));
  node.swim.streams.handleClose(node.now, stream, undefined);
  return node;
}

/** Returns the ping-reqs sent since the last call. */
function takeRelayRequests(node: SwimHarness): { to: string; seq: number }[] {
  return node
    .takePackets()
    .flatMap(({ messages: [first], to }) =>
      first?.kind === "indirect-ping" ? [{ to, seq: first.seq }] : [],
    );
}

/** Lets `count` of the relays that were asked send a nack, and then runs for `duration`. */
function nackAndRun(node: SwimHarness, count: number, duration: Millis): string | undefined {
  for (const { seq, to } of takeRelayRequests(node).slice(0, count))
    node.receive(to, { kind: "nack", seq });
  node.run(duration);
  return node.view().m2;
}

test.for([false, true])(
  "records one suspicion for a crash that a peer reports (already suspected: %s)",
  (isSuspected) => {
    const { node } = connectToMember();
    const claim = { node: "m2", incarnation: 1, from: "m3" };
    if (isSuspected) node.receive(addressOf("m3"), { kind: "suspect", ...claim });
    node.receive(addressOf("m3"), { kind: "dead", ...claim, from: "m3 (crash)" });
    const kinds = ["suspected", "gone"];
    expect(node.host.observations.filter(({ kind }) => kinds.includes(kind))).toMatchObject(
      kinds.map((kind) => ({ kind, node: "m2", by: "m3" })),
    );
  },
);

describe("a connection that the member closes", () => {
  test("declares the member dead after 625 ms if two relays nack", () => {
    const node = startCheck();
    expect(nackAndRun(node, 2, 624)).toBe("alive 1");
    const pings = node.takePackets().filter(({ messages: [first] }) => first?.kind === "ping");
    expect(pings.map(({ to }) => to)).toEqual(new Array(4).fill(addressOf("m2")));
    node.run(1);
    expect(node.delegate.departures).toEqual(["m2 crash"]);
    expect(node.host.observations.slice(-3)).toMatchObject([
      { kind: "probe", outcome: "lost", nacks: 2, tcp: "unreachable" },
      { kind: "suspected", node: "m2", by: "me" },
      { kind: "gone", by: "me", why: "closed" },
    ]);
    expect(node.swim.counters.suspicionsShortened).toBe(1);
    expect(node.swim.resourceCounts().pendingAcks).toBe(0);
  });

  test('reports the cause "refused" if the host refuses connections', () => {
    const node = startCheck();
    nackAndRun(node, 2, 0);
    node.takeOutputs();
    node.run(125);
    node.swim.streams.handleClose(node.now, node.takeDial()?.stream as StreamId, "refused", true);
    node.run(500);
    expect(node.host.observations.at(-1)).toMatchObject({ kind: "gone", why: "refused" });
  });

  test("gives up if only one relay nacks, however often it does", () => {
    const node = startCheck();
    const [{ seq, to }] = takeRelayRequests(node) as [{ seq: number; to: string }];
    node.receive(to, { kind: "nack", seq }, { kind: "nack", seq });
    node.run(seconds(3));
    expect(node.view().m2).toBe("alive 1");
    expect(node.swim.resourceCounts().pendingAcks).toBe(0);
  });

  test("asks relays again if the first ones do not respond", () => {
    const node = startCheck();
    expect(takeRelayRequests(node)).toHaveLength(4);
    node.run(625);
    expect(nackAndRun(node, 2, 125)).toBe("dead 1");
  });

  test("keeps the member if a relay forwards an ack", () => {
    const node = startCheck();
    for (const [index, { seq, to }] of takeRelayRequests(node).entries())
      node.receive(to, { kind: index === 0 ? "ack" : "nack", seq, payload: undefined });
    node.run(seconds(3));
    expect(node.view().m2).toBe("alive 1");
  });

  test("keeps the member if its host accepts a connection", () => {
    const node = startCheck();
    nackAndRun(node, 4, 0);
    node.takeOutputs();
    node.run(125);
    node.swim.streams.handleConnect(node.takeDial()?.stream as StreamId);
    node.run(seconds(3));
    expect(node.view().m2).toBe("alive 1");
  });

  test("keeps the member if it announces a new incarnation", () => {
    const node = startCheck();
    nackAndRun(node, 4, 600);
    node.receive(addressOf("m3"), makeAliveMessage("m2", { incarnation: 2 }));
    expect(nackAndRun(node, 4, seconds(3))).toBe("alive 2");
  });

  test("does not count a pause of the local process as silence", () => {
    const node = startCheck(1);
    node.now += seconds(5);
    expect(nackAndRun(node, 0, seconds(1))).toBe("alive 1");
  });

  test("detects the crash of a Serf agent, which holds only an idle connection", () => {
    const { node, stream } = connectToMember();
    node.reply(stream, { kind: "ack", seq: 1, payload: undefined });
    const idle = node.takeDial()?.stream as StreamId;
    node.swim.streams.handleConnect(idle, localPort);
    node.swim.streams.handleClose(node.now, idle, undefined);
    expect(nackAndRun(node, 2, 625)).toBe("dead 1");
  });

  test("detects a crash while the connection is being replaced", () => {
    const { node, stream } = connectToMember();
    node.reply(stream, holdAck(localPort));
    while (node.takeDial() === undefined) node.run(100);
    node.swim.streams.handleClose(node.now, stream, undefined);
    expect(nackAndRun(node, 2, 625)).toBe("dead 1");
  });
});

test.for([
  { what: "is reset", ack: holdAck(localPort), reason: "connection reset by peer" },
  { what: "passes through a proxy", ack: holdAck(localPort + 1), reason: undefined },
  { what: "is closed before the ack", ack: undefined, reason: undefined },
])("starts no check for a connection that $what", ({ ack, reason }) => {
  const { node, stream } = connectToMember();
  if (ack !== undefined) node.reply(stream, ack);
  node.swim.streams.handleClose(node.now, stream, reason);
  expect(takeRelayRequests(node)).toEqual([]);
});

test("starts no check for a Serf agent if the connection to another member is proxied", () => {
  const { node, stream } = connectToMember();
  node.reply(stream, { kind: "ack", seq: 1, payload: undefined });
  const idle = node.takeDial()?.stream as StreamId;
  node.swim.streams.handleConnect(idle, localPort);
  node.swim.watcher.watch(node.now, ["m2", "m3"], () => {});
  node.run(500);
  const other = node.takeDial()?.stream as StreamId;
  node.swim.streams.handleConnect(other, localPort);
  node.reply(other, holdAck(localPort + 1));
  node.swim.streams.handleClose(node.now, idle, undefined);
  expect(takeRelayRequests(node)).toEqual([]);
});

test("reports the source port to a watcher", () => {
  const { reply } = SwimHarness.started().request(createWatchPing(1, "me", "m2"));
  expect(reply).toEqual(holdAck(40_000));
});

test.for([
  { from: "m3 (crash)", by: "m3", cause: "crash" },
  { from: "m3", by: "m3", cause: "timeout" },
  { from: "m2", by: "m2", cause: "leave" },
])("reports the cause $cause for a dead message from $from, and gossips it unchanged", (row) => {
  const { node } = connectToMember();
  const message: PacketMessage = { kind: "dead", node: "m2", incarnation: 1, from: row.from };
  node.receive(addressOf("m4"), message);
  expect(node.delegate.departures).toEqual([`m2 ${row.cause}`]);
  expect(node.host.observations.at(-1)).toMatchObject({ kind: "gone", by: row.by, why: "told" });
  node.run(200);
  expect(node.takePackets().flatMap(({ messages }) => messages)).toContainEqual(message);
});

describe("a crash check", () => {
  function createDetector(peerCount: number) {
    const node = new SwimHarness({ gossipExtensions: noGossipExtensions });
    const ctx = createSwimContext(node.config, node.host, node.delegate, () => {});
    ctx.self.setAlive(0, noBytes);
    for (const name of listPeers(peerCount)) handleAlive(ctx, 0, makeAliveMessage(name));
    node.run(1_000);
    const detector = new CrashDetector(ctx);
    const check = (name: string): void =>
      detector.check(node.now, ctx.members.get(name) as SwimMember);
    const nackAll = (): void => {
      for (const { seq } of takeRelayRequests(node)) ctx.acks.handleNack(node.now, seq);
    };
    return { check, ctx, nackAll, node };
  }

  test("runs once per member, for at most 16 members at a time", () => {
    const { check, node } = createDetector(20);
    for (const name of ["m2", ...listPeers(17)]) check(name);
    expect(takeMessages(node, "ping").map((ping) => ping.node)).toEqual(listPeers(16));
    node.run(seconds(5));
    node.takeOutputs();
    check("m2");
    expect(takeMessages(node, "ping")).toHaveLength(1);
  });

  test("asks only other active members that can nack", () => {
    const { check, ctx, node } = createDetector(4);
    handleDeadMessage(ctx, 0, makeDeadMessage("m3"));
    handleAlive(
      ctx,
      0,
      makeAliveMessage("m4", { incarnation: 2, versions: Uint8Array.of(1, 3, 2, 2, 5, 5) }),
    );
    check("m2");
    expect(takeMessages(node, "indirect-ping")).toMatchObject([
      { to: addressOf("m5"), nack: true },
    ]);
  });

  test("asks four relays per round and dials on every other tick", () => {
    const { check, ctx, node } = createDetector(9);
    check("m2");
    node.run(624);
    expect(takeRelayRequests(node)).toHaveLength(4);
    expect(ctx.counters.streamsDialled).toBe(2);
  });

  test("reports its evidence, and tells eight peers directly", () => {
    const { check, ctx, nackAll, node } = createDetector(12);
    check("m2");
    nackAll();
    node.run(125);
    ctx.streams.handleClose(node.now, node.takeDial()?.stream as StreamId, "refused", true);
    node.run(500);
    const helpers = new Array(4).fill(expect.any(String));
    expect(node.host.observations.at(-3)).toMatchObject({ took: 625, tcp: "refused", helpers });
    expect(ctx.counters.refusalsSeen).toBe(1);
    expect(readLog(node)).toEqual([
      "info Marking m2 as failed, connection refused (4 peer confirmations)",
    ]);
    expect(takeMessages(node, "dead")).toHaveLength(8);
  });

  test("sends a dead message directly to the only other peer after its nack", () => {
    const { check, nackAll, node } = createDetector(2);
    check("m2");
    nackAll();
    node.run(1_125);
    expect(takeMessages(node, "dead")).toMatchObject([{ to: addressOf("m3"), node: "m2" }]);
  });

  test.for([
    { peerCount: 3, state: "dead" },
    { peerCount: 4, state: "alive" },
  ])(
    "leaves a member $state without nacks if all $peerCount peers are being checked",
    ({ peerCount, state }) => {
      const { check, ctx, node } = createDetector(peerCount);
      for (const name of listPeers(peerCount)) check(name);
      node.run(1_625);
      expect(ctx.members.get("m2")?.state).toBe(state);
      expect(takeMessages(node, "dead")).toEqual([]);
    },
  );

  test.for<[string, (ctx: SwimContext) => unknown]>([
    ["the member is declared dead", (ctx) => handleDeadMessage(ctx, 0, makeDeadMessage("m2"))],
    [
      "the member refutes",
      (ctx) => handleAlive(ctx, 0, makeAliveMessage("m2", { incarnation: 2 })),
    ],
    ["the local node leaves", (ctx) => Object.assign(ctx.self, { leaving: true })],
  ])("ends when %s", ([, interrupt]) => {
    const { check, ctx, nackAll, node } = createDetector(4);
    check("m2");
    nackAll();
    interrupt(ctx);
    node.run(125);
    expect(node.takeOutputs()).toEqual([]);
    expect(ctx.acks.size).toBe(0);
  });
});
