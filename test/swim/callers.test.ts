import { expect, test } from "vitest";
import { type Millis, seconds } from "../../src/base/units.js";
import { noGossipExtensions } from "../../src/swim/config.js";
import type { PacketMessage, Ping } from "../../src/wire/swim-messages.js";
import { address, aliveClaim, SwimBench } from "../support/swim-host.js";

const caller = "10.0.0.2:7946";

const ping: Ping = {
  kind: "ping",
  seq: 7,
  node: "me",
  sourceIp: address(caller).ip,
  sourcePort: 7_946,
  sourceNode: "m2",
};

/** Starts a node without the extensions that would cause an early push/pull. */
const start = (): SwimBench => SwimBench.started({ gossipExtensions: noGossipExtensions });

/** Returns the dead messages that the node originated, with their recipients. */
function accusations(bench: SwimBench): { to: string; claim: PacketMessage }[] {
  return bench
    .takePackets()
    .flatMap(({ messages, to }) => messages.map((claim) => ({ claim, to })))
    .filter(({ claim }) => claim.kind === "dead" && claim.from === "me");
}

/** Advances by `time` and returns the node's total number of push/pulls. */
function exchangesAfter(bench: SwimBench, time: Millis): number {
  bench.run(time);
  return bench.swim.counters.pushPulls;
}

test("sends a dead message to a dead member that pings us", () => {
  const bench = start();
  bench.receive(caller, aliveClaim("m2", { incarnation: 4 }));
  bench.receive(caller, { kind: "dead", node: "m2", incarnation: 4, from: "m3" });
  bench.takePackets();
  bench.receive(caller, ping);
  const claim = { kind: "dead", node: "m2", incarnation: 4, from: "me" };
  expect(accusations(bench)).toEqual([{ to: caller, claim }]);
});

test("sends only an ack to an alive member that pings us", () => {
  const bench = start();
  bench.receive(caller, aliveClaim("m2"));
  bench.takePackets();
  bench.receive(caller, ping);
  expect(accusations(bench)).toEqual([]);
  expect(exchangesAfter(bench, seconds(2))).toBe(0);
});

test("starts one push/pull at a time with unknown ping senders", () => {
  const bench = start();
  for (let time = 0; time < 5; time += 1) bench.receive(caller, ping);
  expect(exchangesAfter(bench, 900)).toBe(0);
  bench.receive("10.0.0.3:7946", {
    ...ping,
    sourceNode: "m3",
    sourceIp: address("10.0.0.3:7946").ip,
  });
  expect(exchangesAfter(bench, seconds(3))).toBe(1);
});

test("skips the push/pull if gossip announces the unknown sender in time", () => {
  const bench = start();
  bench.receive(caller, ping);
  bench.run(500);
  bench.receive(caller, aliveClaim("m2"));
  expect(exchangesAfter(bench, seconds(2))).toBe(0);
});
