import { describe, expect, test, vi } from "vitest";
import { type Millis, seconds } from "../../../../../src/base/units.ts";
import { createWatchPing, isWatchPing } from "../../../../../src/swim/extensions/watch-messages.ts";
import type { PacketMessage, PingMessage } from "../../../../../src/wire/swim-messages.ts";
import {
  deliver,
  makeDeadMessage,
  quietTiming,
  takeMessages,
} from "../../../../support/cluster/swim-fixtures.ts";
import {
  makeAliveMessage,
  type SentPacket,
  SwimHarness,
  text,
} from "../../../../support/cluster/swim-host.ts";

function watchMembers(count: number): SwimHarness {
  const node = SwimHarness.started({ watchPings: true });
  const names = Array.from({ length: count }, (_, index) => `m${index + 2}`);
  for (const name of names) node.receive("10.0.0.2:7946", makeAliveMessage(name));
  node.swim.watcher.watch(node.now, names, () => {});
  return node;
}

/** Acks every ping except those for `silent`, and returns the targets of the watch pings. */
function runAndAck(node: SwimHarness, duration: Millis, silent = ""): string[] {
  const pinged: string[] = [];
  for (const end = node.now + duration; node.now < end; node.run(10)) {
    for (const {
      messages: [ping],
      to,
    } of node.takePackets()) {
      if (ping?.kind !== "ping") continue;
      if (isWatchPing(ping)) pinged.push(ping.node);
      if (ping.node !== silent)
        node.receive(to, { kind: "ack", seq: ping.seq, payload: undefined });
    }
  }
  return pinged;
}

test("pings each member ten times per second if few members are watched", () => {
  expect(runAndAck(watchMembers(3), seconds(1))).toHaveLength(30);
});

test("pings 600 members in turn at 300 pings per second", () => {
  const pinged = runAndAck(watchMembers(600), seconds(2));
  expect(pinged).toHaveLength(600);
  expect(new Set(pinged).size).toBe(600);
});

test("repeats a missed ping without waiting for the member's next turn", () => {
  const node = watchMembers(600);
  runAndAck(node, seconds(2));
  expect(runAndAck(node, 200, "m2")).toHaveLength(60);
  expect(node.swim.watcher.isSuspected("m2")).toBe(true);
  runAndAck(node, 100);
  expect(node.swim.watcher.isSuspected("m2")).toBe(false);
});

test("waits for a bounded number of acks from an unresponsive member", () => {
  const node = watchMembers(1);
  node.run(seconds(4));
  expect(node.swim.resourceCounts().pendingAcks).toBeLessThanOrEqual(13);
});

test("acks a watch ping without a payload or piggybacked broadcasts", () => {
  const node = SwimHarness.started();
  node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
  node.delegate.queued.push(text("event"));
  node.receive("10.9.9.9:1234", createWatchPing(7, "me", "m2"));
  expect(node.takePackets()).toMatchObject([
    { to: "10.9.9.9:1234", messages: [{ kind: "ack", seq: 7, payload: undefined }] },
  ]);
});

describe("broadcasts that a Serf agent piggybacks on an ack", () => {
  const query = { kind: "user", payload: text("query") } as const;

  /** Acks m2's next watch ping with `messages` attached, and returns the packets sent in response. */
  function ackWith(node: SwimHarness, ...messages: PacketMessage[]): SentPacket[] {
    node.takePackets();
    node.run(100);
    const ping = node
      .takePackets()
      .flatMap((packet) => packet.messages)
      .find((message) => message.kind === "ping" && message.node === "m2" && isWatchPing(message));
    const { seq } = ping as PingMessage;
    node.receive("10.0.0.2:7946", { kind: "ack", seq, payload: undefined }, ...messages);
    return node.takePackets();
  }

  test("are forwarded once per ack, to a random other member", () => {
    const node = watchMembers(4);
    const packets = Array.from({ length: 30 }, () => ackWith(node, query)).flat();
    expect(packets.map(({ messages }) => messages)).toEqual(new Array(30).fill([query]));
    expect(new Set(packets.map(({ to }) => to))).toEqual(
      new Set(["10.0.0.3:7946", "10.0.0.4:7946", "10.0.0.5:7946"]),
    );
  });

  test("are forwarded without other messages and without those that exceed the packet size", () => {
    const large = { kind: "user", payload: new Uint8Array(2_000).fill(1) } as const;
    const packets = ackWith(watchMembers(2), large, { kind: "nack", seq: 99 }, query);
    expect(packets).toMatchObject([{ to: "10.0.0.3:7946", messages: [query] }]);
  });
});

describe("the time until a silent member is suspected", () => {
  /** Watches m2 without probing it, and acks its first ping after `rtt`. */
  function measureRoundTrip(rtt: Millis, isolation = false) {
    const timing = { ...quietTiming, probeInterval: 1_000 };
    const node = new SwimHarness({ watchPings: true, timing, isolation });
    deliver(node, makeAliveMessage("m2"));
    const onChange = vi.fn();
    node.swim.watcher.watch(0, ["m2"], onChange);
    node.run(rtt);
    const [first] = takeMessages(node, "ping");
    deliver(node, { kind: "ack", seq: first?.seq ?? 0, payload: undefined });
    return { node, onChange, isSuspected: () => node.swim.watcher.isSuspected("m2") };
  }

  test.for([
    { rtt: 0, suspectedAt: 250 },
    { rtt: 30, suspectedAt: 290 },
    { rtt: 400, suspectedAt: 1_200 },
  ])("is $suspectedAt ms for a round trip of $rtt ms", ({ rtt, suspectedAt }) => {
    const { isSuspected, node, onChange } = measureRoundTrip(rtt);
    node.run(suspectedAt - rtt - 1);
    expect(isSuspected()).toBe(false);
    node.run(1);
    expect(isSuspected()).toBe(true);
    node.run(500);
    expect(onChange).toHaveBeenCalledOnce();
  });

  test.for([
    { lag: 50, suspected: true },
    { lag: 51, suspected: false },
  ])("has passed: $suspected, if the check runs $lag ms late", ({ lag, suspected }) => {
    const { isSuspected, node } = measureRoundTrip(0);
    node.run(249);
    node.now = 250 + lag;
    node.run(0);
    expect(isSuspected()).toBe(suspected);
  });

  test("does not pass while the local node receives nothing at all", () => {
    const { isSuspected, node } = measureRoundTrip(0, true);
    node.run(550);
    expect(isSuspected()).toBe(false);
    deliver(node, makeAliveMessage("m3"));
    node.run(100);
    expect(isSuspected()).toBe(true);
  });

  test("starts over when the member returns at another address", () => {
    const { isSuspected, node } = measureRoundTrip(0);
    node.run(300);
    deliver(node, makeDeadMessage("m2", "m2"), makeAliveMessage("m2", { port: 7_000 }));
    node.run(500);
    expect(isSuspected()).toBe(false);
    expect(node.swim.resourceCounts().pendingAcks).toBe(5);
  });

  test("is not measured for a member that is dead or no longer watched", () => {
    for (const stop of [
      (node: SwimHarness) => deliver(node, makeDeadMessage("m2")),
      (node: SwimHarness) => node.swim.watcher.watch(node.now, [], () => {}),
    ]) {
      const { node } = measureRoundTrip(0);
      node.run(150);
      stop(node);
      node.takeOutputs();
      node.run(500);
      expect(takeMessages(node, "ping")).toEqual([]);
      expect(node.swim.resourceCounts().pendingAcks).toBe(0);
    }
  });

  test("keeps one ping schedule when the same members are watched again", () => {
    const { node } = measureRoundTrip(0);
    node.swim.watcher.watch(node.now, ["m2"], () => {});
    node.run(2_000);
    expect(takeMessages(node, "ping")).toHaveLength(20);
    expect(node.swim.resourceCounts().pendingAcks).toBe(12);
  });
});
