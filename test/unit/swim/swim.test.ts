import { describe, expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import { DecodeError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import type { PacketMessage } from "../../../src/wire/swim-messages.ts";
import {
  deliver,
  makeDeadMessage,
  quietTiming,
  startQuietNode,
} from "../../support/cluster/swim-fixtures.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  SwimHarness,
  text,
} from "../../support/cluster/swim-host.ts";

const from = "10.0.0.2:7946";
const timing = { ...timingProfiles.lan, probeInterval: 1e9, pushPullInterval: 1e9 };

/** Returns a completion callback and the list of results that it has received. */
function recordOutcomes(): { seen: boolean[]; done: (inTime: boolean) => void } {
  const seen: boolean[] = [];
  return { seen, done: (inTime) => seen.push(inTime) };
}

function takeSentMessages(bench: SwimHarness): PacketMessage[] {
  return bench.takePackets().flatMap(({ messages }) => messages);
}

describe("Swim.start", () => {
  test("adds the local node at incarnation 1, notifies the delegate and queues an alive message", () => {
    const bench = new SwimHarness();
    bench.swim.start(0);
    expect(bench.delegate.events).toEqual(["join me"]);
    expect(bench.swim.local).toMatchObject({ name: "me", incarnation: 1, state: "alive" });
    expect(bench.swim.local.meta).toEqual(text("meta"));
    expect({ known: bench.swim.members.totalCount, alive: bench.swim.members.activeCount }).toEqual(
      {
        known: 1,
        alive: 1,
      },
    );
    expect(bench.swim.queuedBroadcasts).toBe(1);
  });
});

describe("Swim.leave", () => {
  test("broadcasts a dead message about the local node and completes the leave after its last transmission", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive(from, makeAliveMessage("m2"));
    const { seen, done } = recordOutcomes();
    bench.swim.leave(0, 5_000, done);
    expect(bench.delegate.events).toEqual(["join m2", "left me"]);
    expect(bench.swim.members.activeCount).toBe(1);
    bench.run(399);
    expect(seen).toEqual([]);
    bench.run(201);
    expect(seen).toEqual([true]);
    const message = { kind: "dead", node: "me", incarnation: 1, from: "me" };
    const transmissions = takeSentMessages(bench).filter(({ kind }) => kind === "dead");
    expect(transmissions).toEqual([message, message, message, message]);
  });

  test("reports failure if the broadcast does not finish within the timeout", () => {
    const bench = SwimHarness.started({ timing: { ...timing, gossipInterval: 1e9 } });
    bench.receive(from, makeAliveMessage("m2"));
    const { seen, done } = recordOutcomes();
    bench.swim.leave(0, 5_000, done);
    bench.run(5_000);
    expect(seen).toEqual([false]);
  });

  test("completes immediately if there are no peers or the node is already leaving", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive(from, makeAliveMessage("m2"));
    bench.receive(from, { kind: "dead", node: "m2", incarnation: 1, from: "m2" });
    const { seen, done } = recordOutcomes();
    bench.swim.leave(0, 5_000, done);
    bench.swim.leave(0, 5_000, done);
    expect(seen).toEqual([true, true]);
  });

  test("remains in the left state when it receives messages about the local node, and still acks pings", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive(from, makeAliveMessage("m2"));
    bench.swim.leave(0, 5_000, () => {});
    const ip = Uint8Array.of(10, 0, 0, 1);
    bench.receive(
      from,
      makeAliveMessage("me", { ip, incarnation: 9 }),
      { kind: "suspect", node: "me", incarnation: 9, from: "m2" },
      { kind: "dead", node: "me", incarnation: 9, from: "m2" },
    );
    expect(bench.view()).toMatchObject({ me: "left 1" });
    bench.takePackets();
    const anonymous = { sourceIp: noBytes, sourcePort: 0, sourceNode: "" };
    bench.receive(from, { kind: "ping", seq: 3, node: "me", ...anonymous });
    expect(takeSentMessages(bench)[0]).toMatchObject({ kind: "ack", seq: 3 });
  });
});

describe("Swim.updateMeta", () => {
  test("broadcasts new metadata at the next incarnation and completes after the last transmission", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive(from, makeAliveMessage("m2"));
    bench.delegate.metaBytes = text("new");
    const { seen, done } = recordOutcomes();
    bench.swim.updateMeta(0, 5_000, done);
    expect(bench.delegate.events).toEqual(["join m2", "update me"]);
    expect(bench.swim.local).toMatchObject({ incarnation: 2, meta: text("new") });
    bench.run(1_000);
    expect(seen).toEqual([true]);
    const ip = Uint8Array.of(10, 0, 0, 1);
    const message = makeAliveMessage("me", { ip, incarnation: 2, meta: text("new") });
    expect(takeSentMessages(bench)).toContainEqual(message);
  });

  test("increments the incarnation but reports no update if the metadata is unchanged", () => {
    const bench = SwimHarness.started();
    const { seen, done } = recordOutcomes();
    bench.swim.updateMeta(0, 5_000, done);
    expect(seen).toEqual([true]);
    expect(bench.delegate.events).toEqual([]);
    expect(bench.swim.local.incarnation).toBe(2);
  });

  test("completes a pending update when a newer one invalidates it", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive(from, makeAliveMessage("m2"));
    const { seen, done } = recordOutcomes();
    bench.swim.updateMeta(0, 5_000, done);
    bench.swim.updateMeta(0, 5_000, done);
    expect(seen).toEqual([true]);
    bench.run(5_000);
    expect(seen).toEqual([true, true]);
  });

  test("rejects a metadata update while the node is leaving", () => {
    const bench = SwimHarness.started();
    bench.swim.leave(0, 5_000, () => {});
    const { seen, done } = recordOutcomes();
    bench.swim.updateMeta(0, 5_000, done);
    expect(seen).toEqual([false]);
    expect(bench.swim.local.incarnation).toBe(1);
  });
});

describe("Swim.receivePacket", () => {
  test("handles the remaining messages if one message in a packet is invalid", () => {
    const bench = SwimHarness.started();
    bench.delegate.errorToThrow = new DecodeError("type", "the layer above does not know it");
    bench.receive(
      from,
      makeAliveMessage("m2"),
      { kind: "user", payload: text("?") },
      makeAliveMessage("m3"),
    );
    expect(bench.view()).toMatchObject({ m2: "alive 1", m3: "alive 1" });
    expect(bench.swim.counters.decodeErrors.type).toBe(1);
    expect(bench.host.lines).toContain("debug failed to decode message");
  });

  test("counts undecodable packets by error reason", () => {
    const bench = SwimHarness.started();
    for (const bytes of [[], [99], [4, 0x86], [12, 0, 0, 0, 0, 4], [244, 1, 65, 4]]) {
      bench.swim.receivePacket(0, address(from), Uint8Array.from(bytes));
    }
    const { decodeErrors, packetsReceived } = bench.swim.counters;
    expect(packetsReceived).toBe(4);
    expect(decodeErrors).toMatchObject({ type: 1, truncated: 1, checksum: 1, label: 1 });
    expect(bench.view()).toEqual({ me: "alive 1" });
  });

  test("drops an unencrypted packet when encryption is enabled", () => {
    const bench = SwimHarness.started({ keyring: new Keyring([text("0123456789abcdef")]) });
    bench.receive(from, makeAliveMessage("m2"));
    expect(bench.view()).toEqual({ me: "alive 1" });
    expect(bench.swim.counters.decodeErrors.encryption).toBe(1);
  });

  test("propagates errors other than DecodeError", () => {
    const bench = SwimHarness.started();
    bench.delegate.errorToThrow = new TypeError("a bug");
    expect(() => bench.receive(from, { kind: "user", payload: text("?") })).toThrow("a bug");
  });
});

test("delivers a user message to the delegate but ignores an empty one", () => {
  const bench = SwimHarness.started();
  bench.receive(from, { kind: "user", payload: text("hello") });
  bench.receive(from, { kind: "user", payload: noBytes });
  expect(bench.delegate.userMessages).toEqual(["hello"]);
});

test("reports isolation after three probe intervals without a packet, unless it knows no peer", () => {
  const limit = 3 * quietTiming.probeInterval;
  const { swim } = startQuietNode(1);
  expect([limit, limit + 1].map((now) => swim.isIsolated(now))).toEqual([false, true]);
  expect(startQuietNode(0).swim.isIsolated(limit + 1)).toBe(false);
});

test("discards the queued update about a member that it reaps", () => {
  const node = startQuietNode(1);
  deliver(node, makeDeadMessage("m2", "m2"));
  node.run(seconds(300));
  expect(node.swim.queuedBroadcasts).toBe(2);
  node.run(seconds(30));
  expect([node.swim.queuedBroadcasts, node.swim.members.totalCount]).toEqual([1, 1]);
});

test("uses memberlist's LAN, WAN and local timing", () => {
  const rows = Object.entries(timingProfiles.lan).map(([name, lan]) => {
    const key = name as keyof typeof timingProfiles.lan;
    return [name, [lan, timingProfiles.wan[key], timingProfiles.local[key]]];
  });
  expect(Object.fromEntries(rows)).toEqual({
    streamTimeout: [10_000, 30_000, 1_000],
    indirectChecks: [3, 3, 1],
    retransmitMult: [4, 4, 2],
    suspicionMult: [4, 6, 3],
    suspicionMaxTimeoutMult: [6, 6, 6],
    pushPullInterval: [30_000, 60_000, 15_000],
    probeInterval: [1_000, 5_000, 1_000],
    probeTimeout: [500, 3_000, 200],
    awarenessMaxMultiplier: [8, 8, 8],
    gossipNodes: [3, 4, 3],
    gossipInterval: [200, 500, 100],
    gossipToTheDeadTime: [30_000, 60_000, 15_000],
  });
});
