import { describe, expect, test, vi } from "vitest";
import { timingProfiles } from "../../../../src/swim/config.ts";
import { createSwimContext } from "../../../../src/swim/context.ts";
import { Keyring } from "../../../../src/wire/keyring.ts";
import { encodePacketMessage } from "../../../../src/wire/packet.ts";
import type { PacketMessage, PingMessage } from "../../../../src/wire/swim-messages.ts";
import { readLog, startQuietNode } from "../../../support/cluster/swim-fixtures.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  SwimHarness,
  text,
} from "../../../support/cluster/swim-host.ts";

const key = text("0123456789abcdef");

/** A ping whose ack has room for piggybacked broadcasts. */
const ping: PingMessage = {
  kind: "ping",
  seq: 1,
  node: "",
  sourceIp: noBytes,
  sourcePort: 0,
  sourceNode: "",
};

function kinds(messages: readonly PacketMessage[] | undefined): string[] {
  return messages?.map(({ kind }) => kind) ?? [];
}

describe("checksums", () => {
  test("adds a checksum to gossip only if the receiver supports it", () => {
    for (const [pmax, checksum] of [
      [5, true],
      [4, false],
    ] as const) {
      const bench = SwimHarness.started();
      const versions = Uint8Array.of(1, pmax, 2, 2, 5, 5);
      bench.receive("10.0.0.2:7946", makeAliveMessage("m2", { versions }));
      expect(bench.runUntilSent("alive")).toMatchObject({ to: "10.0.0.2:7946", checksum });
    }
  });

  test("adds no checksum to acks or user messages", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"), ping);
    bench.swim.sendUser(address("10.0.0.2:7946"), text("answer"));
    const packets = bench.takePackets();
    expect(packets.map(({ checksum }) => checksum)).toEqual([false, false]);
  });
});

describe("piggybacking", () => {
  test("piggybacks membership updates before user broadcasts within the packet size limit", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    bench.delegate.queued = [text("intent")];
    bench.receive("10.0.0.2:7946", { ...ping, seq: 300 });
    const [packet] = bench.takePackets();
    expect(kinds(packet?.messages)).toEqual(["ack", "alive", "alive", "user"]);
    // The budget is 1400 minus the ack, the 2-byte compound header, and both alive messages with
    // their length prefixes.
    const ack = 1 + 1 + 8 + 11 + 6 + 3;
    const alive = bench.runUntilSent("alive").messages.length;
    expect(alive).toBe(2);
    const [request] = bench.delegate.takeCalls;
    expect(request).toEqual({ overhead: 3, budget: 1_400 - 2 - 2 - ack - aliveMessageBytes() });
  });

  function aliveMessageBytes(): number {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    return bench.runUntilSent("alive").bytes - 5 - 2;
  }

  test("subtracts the encryption overhead from the delegate's budget", () => {
    const plain = measureBudget({});
    expect(plain).toBe(1_400 - 2);
    expect(measureBudget({ keyring: new Keyring([key]) })).toBe(plain - 29);
  });

  function measureBudget(changes: { keyring?: Keyring }): number {
    const bench = SwimHarness.started(changes);
    const versions = Uint8Array.of(1, 5, 2, 2, 5, 5);
    bench.swim.receivePacket(0, address("10.0.0.2:7946"), noBytes);
    bench.request({
      kind: "push-pull",
      join: true,
      members: [{ ...makeAliveMessage("m2"), state: "alive", versions }],
      userState: noBytes,
    });
    // Drain both alive messages so that the delegate gets the whole packet.
    while (bench.swim.queuedBroadcasts > 0) bench.run(100);
    bench.delegate.queued = ["one", "two", "three"].map(text);
    bench.swim.notifyBroadcast();
    bench.run(600);
    return Math.max(...bench.delegate.takeCalls.map(({ budget }) => budget));
  }

  test("does not ask the delegate for broadcasts if no space is left", () => {
    const bench = SwimHarness.started({ timing: { ...timingProfiles.lan, gossipInterval: 1e9 } });
    bench.delegate.payload = new Uint8Array(1_400 - 2 - 60);
    bench.delegate.queued = [text("x")];
    bench.receive("10.0.0.2:7946", ping);
    expect(bench.delegate.takeCalls).toHaveLength(1);
    bench.delegate.payload = new Uint8Array(1_400 - 2 - 22);
    bench.receive("10.0.0.2:7946", ping);
    expect(bench.delegate.takeCalls).toHaveLength(1);
  });

  test("does not piggyback on a direct user message", () => {
    const bench = SwimHarness.started();
    bench.delegate.queued = [text("intent")];
    bench.swim.sendUser(address("10.0.0.2:7946"), text("answer"));
    const [packet] = bench.takePackets();
    expect(packet?.messages).toEqual([{ kind: "user", payload: text("answer") }]);
  });
});

test("compresses a packet only if that makes it smaller", () => {
  const firstByteSent = (meta: Uint8Array): number | undefined => {
    const bench = SwimHarness.started({ compression: true });
    bench.swim.sendUser(address("10.0.0.2:7946"), meta);
    const [output] = bench.takeOutputs();
    return output?.kind === "packet" ? output.payload[0] : undefined;
  };
  expect(firstByteSent(new Uint8Array(600))).toBe(9);
  expect(firstByteSent(text("short"))).toBe(8);
});

test("never sends a packet larger than 1405 bytes", () => {
  const bench = SwimHarness.started();
  for (let number = 2; number < 300; number += 1) {
    bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  bench.delegate.queued = Array.from({ length: 50 }, () => text("an intent of some length"));
  bench.run(3_000);
  const packets = bench.takePackets();
  const longest = Math.max(...packets.map(({ bytes }) => bytes));
  expect(longest).toBeGreaterThan(1_300);
  expect(longest).toBeLessThanOrEqual(1_405);
  expect(packets.every(({ checksum, bytes }) => checksum || bytes <= 1_400)).toBe(true);
});

test("applies but does not queue an update that is too large for a packet", () => {
  const bench = SwimHarness.started();
  bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
  const queuedBefore = bench.swim.queuedBroadcasts;
  const from = "x".repeat(2_000);
  bench.receive("10.0.0.2:7946", { kind: "suspect", node: "m2", incarnation: 1, from });
  expect(bench.view()).toMatchObject({ m2: "suspect 1" });
  expect(bench.swim.queuedBroadcasts).toBe(queuedBefore);
});

test.for([
  { sizes: [696, 696], forwarded: [2] },
  { sizes: [696, 697, 10], forwarded: [2] },
  { sizes: [696, 697], forwarded: [1] },
  { sizes: [1_396], forwarded: [] },
])("forwards broadcasts of $sizes bytes in packets of $forwarded", ({ forwarded, sizes }) => {
  const node = new SwimHarness();
  const { local, sender } = createSwimContext(node.config, node.host, node.delegate, () => {});
  sender.forward(
    local,
    sizes.map((size) => ({ kind: "user", payload: new Uint8Array(size) })),
  );
  expect(node.takePackets().map(({ messages }) => messages.length)).toEqual(forwarded);
});

test("compresses a direct user message, but not a direct ping", () => {
  const node = new SwimHarness({ compression: true });
  const { local, sender } = createSwimContext(node.config, node.host, node.delegate, () => {});
  sender.sendBare(local.address, { kind: "user", payload: new Uint8Array(500) });
  sender.sendBare(local.address, sender.ping(1, "a".repeat(500)));
  expect(node.takePackets().map(({ bytes }) => bytes < 500)).toEqual([true, false]);
});

test.for([
  { size: 600, sent: 1 },
  { size: 601, sent: 0 },
])("sends $sent packets for $size bytes if the maximum packet size is 600", ({ sent, size }) => {
  const node = startQuietNode(0, { maxPacketBytes: 600 });
  node.swim.sendUser(address("10.0.0.2:7946"), new Uint8Array(size - 1));
  expect(node.takeOutputs()).toHaveLength(sent);
  expect(readLog(node)).toHaveLength(1 - sent);
});

test.for([
  { excess: 0, queued: 1 },
  { excess: 1, queued: 0 },
])(
  "queues $queued broadcasts for an update that exceeds the packet by $excess bytes",
  ({ excess, queued }) => {
    const update = makeAliveMessage("m2");
    const node = new SwimHarness({
      maxPacketBytes: encodePacketMessage(update).length + 9 - excess,
    });
    const { queue, sender } = createSwimContext(node.config, node.host, node.delegate, () => {});
    const onFinished = vi.fn();
    sender.broadcast(update, "m2", onFinished);
    expect(queue.length).toBe(queued);
    expect(onFinished).toHaveBeenCalledTimes(1 - queued);
  },
);
