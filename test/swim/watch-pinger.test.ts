import { describe, expect, test } from "vitest";
import { type Millis, seconds } from "../../src/base/units.js";
import { createWatchPing, isWatchPing } from "../../src/swim/watch-messages.js";
import type { PacketMessage, PingMessage } from "../../src/wire/swim-messages.js";
import { makeAliveMessage, type SentPacket, SwimHarness, text } from "../support/swim-host.js";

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
