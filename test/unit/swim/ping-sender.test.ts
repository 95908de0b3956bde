import { expect, test } from "vitest";
import { type Millis, seconds } from "../../../src/base/units.ts";
import { noGossipExtensions } from "../../../src/swim/config.ts";
import type { PacketMessage, PingMessage } from "../../../src/wire/swim-messages.ts";
import { address, makeAliveMessage, SwimHarness } from "../../support/cluster/swim-host.ts";

const senderAddress = "10.0.0.2:7946";

const ping: PingMessage = {
  kind: "ping",
  seq: 7,
  node: "me",
  sourceIp: address(senderAddress).ip,
  sourcePort: 7_946,
  sourceNode: "m2",
};

/** Starts a node without the extensions that would cause an early push/pull. */
const start = (): SwimHarness => SwimHarness.started({ gossipExtensions: noGossipExtensions });

/** Returns the dead messages that the node originated, with their recipients. */
function takeDeadMessages(bench: SwimHarness): { to: string; claim: PacketMessage }[] {
  return bench
    .takePackets()
    .flatMap(({ messages, to }) => messages.map((claim) => ({ claim, to })))
    .filter(({ claim }) => claim.kind === "dead" && claim.from === "me");
}

/** Advances by `time` and returns the node's total number of push/pulls. */
function countPushPullsAfter(bench: SwimHarness, time: Millis): number {
  bench.run(time);
  return bench.swim.counters.pushPulls;
}

test("replies to a ping from a dead member with a dead message so that it can refute", () => {
  const bench = start();
  bench.receive(senderAddress, makeAliveMessage("m2", { incarnation: 4 }));
  bench.receive(senderAddress, { kind: "dead", node: "m2", incarnation: 4, from: "m3" });
  bench.takePackets();
  bench.receive(senderAddress, ping);
  const claim = { kind: "dead", node: "m2", incarnation: 4, from: "me" };
  expect(takeDeadMessages(bench)).toEqual([{ to: senderAddress, claim }]);
});

test("replies to a ping from an alive member with only an ack", () => {
  const bench = start();
  bench.receive(senderAddress, makeAliveMessage("m2"));
  bench.takePackets();
  bench.receive(senderAddress, ping);
  expect(takeDeadMessages(bench)).toEqual([]);
  expect(countPushPullsAfter(bench, seconds(2))).toBe(0);
});

test("starts at most one push/pull at a time when unknown nodes ping the local node", () => {
  const bench = start();
  for (let time = 0; time < 5; time += 1) bench.receive(senderAddress, ping);
  expect(countPushPullsAfter(bench, 900)).toBe(0);
  bench.receive("10.0.0.3:7946", {
    ...ping,
    sourceNode: "m3",
    sourceIp: address("10.0.0.3:7946").ip,
  });
  expect(countPushPullsAfter(bench, seconds(3))).toBe(1);
});

test("skips the push/pull with an unknown ping sender if gossip announces that node first", () => {
  const bench = start();
  bench.receive(senderAddress, ping);
  bench.run(500);
  bench.receive(senderAddress, makeAliveMessage("m2"));
  expect(countPushPullsAfter(bench, seconds(2))).toBe(0);
});
