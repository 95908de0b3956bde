import { expect, test } from "vitest";
import type { SwimCounters, TrafficCounter } from "../../../src/swim/counters.ts";
import {
  address,
  makeAliveMessage,
  memberState,
  noBytes,
  SwimHarness,
  text,
} from "../../support/cluster/swim-host.ts";

/** Returns the non-zero counts by kind. */
function nonZeroCounts(counters: Readonly<Record<string, TrafficCounter>>): Record<string, number> {
  const nonZero = Object.entries(counters).filter(([, { count }]) => count > 0);
  return Object.fromEntries(nonZero.map(([kind, { count }]) => [kind, count]));
}

function sum(counters: Readonly<Record<string, TrafficCounter>>): TrafficCounter {
  const total = { count: 0, bytes: 0 };
  for (const { bytes, count } of Object.values(counters)) {
    total.count += count;
    total.bytes += bytes;
  }
  return total;
}

/** Asserts that the per-kind counters add up to the totals. */
function expectTotalsMatch({ traffic, ...all }: SwimCounters): void {
  expect(sum(traffic.sent)).toEqual({ count: all.packetsSent, bytes: all.packetBytesSent });
  const received = { count: all.packetsReceived, bytes: all.packetBytesReceived };
  expect(sum(traffic.received)).toEqual(received);
}

test("counts a received packet under the kind of its first message, or as unreadable if it cannot be decoded", () => {
  const bench = SwimHarness.started();
  const from = "10.0.0.2:7946";
  const source = { sourceIp: noBytes, sourcePort: 0, sourceNode: "" };
  bench.receive(from, { kind: "ping", seq: 1, node: "me", ...source }, makeAliveMessage("m2"));
  bench.receive(from, { kind: "ack", seq: 9, payload: undefined });
  bench.receive(from, { kind: "nack", seq: 9 });
  bench.receive(from, makeAliveMessage("m3"), { kind: "ack", seq: 9, payload: undefined });
  bench.receive(from, { kind: "user", payload: text("x") });
  bench.swim.receivePacket(0, address(from), Uint8Array.of(255, 1, 2));
  const { counters } = bench.swim;
  const gossip = 2;
  expect(nonZeroCounts(counters.traffic.received)).toEqual({
    ping: 1,
    ack: 1,
    nack: 1,
    gossip,
    unreadable: 1,
  });
  expect(counters.traffic.received.unreadable.bytes).toBe(3);
  expectTotalsMatch(counters);
});

test("counts sent packets by kind", () => {
  const bench = SwimHarness.started();
  for (let number = 2; number < 7; number += 1) {
    bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  bench.runUntilSent("ping");
  bench.run(5_000);
  bench.swim.sendUser(address("10.0.0.2:7946"), text("x"));
  const { counters } = bench.swim;
  expect(Object.keys(nonZeroCounts(counters.traffic.sent))).toEqual([
    "ping",
    "indirect-ping",
    "gossip",
  ]);
  expect(counters.traffic.sent["indirect-ping"].count).toBeGreaterThanOrEqual(3);
  expectTotalsMatch(counters);
});

test("counts a stream message only once it is complete", () => {
  const bench = SwimHarness.started();
  const members = [memberState("m2")];
  bench.request({ kind: "push-pull", join: false, members, userState: noBytes });
  const stream = bench.swim.streams.accept(0, address("10.0.0.9:40000")) ?? 0;
  bench.swim.receiveStream(0, stream, Uint8Array.of(6, 0x83));
  const { streamBytesReceived, streamBytesSent, traffic } = bench.swim.counters;
  expect(nonZeroCounts(traffic.streamed.received)).toEqual({ "push-pull": 1 });
  expect(nonZeroCounts(traffic.streamed.sent)).toEqual({ "push-pull": 1 });
  expect(sum(traffic.streamed.received).bytes).toBe(streamBytesReceived - 2);
  expect(sum(traffic.streamed.sent).bytes).toBe(streamBytesSent);
});
