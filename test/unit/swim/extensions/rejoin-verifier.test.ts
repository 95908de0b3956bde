import { expect, test } from "vitest";
import { seconds } from "../../../../src/base/units.ts";
import { timingProfiles } from "../../../../src/swim/config.ts";
import {
  ackPings,
  deliver,
  listPeers,
  makeDeadMessage,
  startQuietNode,
} from "../../../support/cluster/swim-fixtures.ts";
import { makeAliveMessage, type SwimHarness } from "../../../support/cluster/swim-host.ts";

/** Starts a node whose peers all departed at incarnation 5, more than `gossipToTheDeadTime` ago. */
function startWithDeparted(count = 1, accuser = "m99"): SwimHarness {
  const node = startQuietNode(count, { timing: timingProfiles.lan });
  for (const name of listPeers(count)) deliver(node, makeDeadMessage(name, accuser, 5));
  node.run(seconds(31));
  node.takeOutputs();
  node.delegate.events.length = 0;
  return node;
}

test.for([
  ["failed", 1, "m99"],
  ["failed", 5, "m99"],
  ["left", 5, "m2"],
] as const)(
  "revives a %s member at incarnation %i only once it responds",
  ([, incarnation, accuser]) => {
    const node = startWithDeparted(1, accuser);
    const alive = makeAliveMessage("m2", { incarnation });
    deliver(node, alive);
    node.run(seconds(2));
    expect(node.delegate.events).toEqual([]);
    deliver(node, alive);
    node.run(900);
    ackPings(node);
    expect(node.delegate.events).toEqual(["join m2"]);
  },
);

test("accepts a newer incarnation at once, and keeps it when an earlier probe is acked", () => {
  const node = startWithDeparted();
  deliver(node, makeAliveMessage("m2"), makeAliveMessage("m2", { incarnation: 6 }));
  expect(node.delegate.events).toEqual(["join m2"]);
  expect(ackPings(node)).toBe(1);
  expect(node.swim.members.get("m2")?.incarnation).toBe(6);
});

test("probes once for repeated claims, and applies the one with the highest incarnation", () => {
  const node = startWithDeparted();
  for (const incarnation of [1, 3, 2]) deliver(node, makeAliveMessage("m2", { incarnation }));
  expect(ackPings(node)).toBe(1);
  expect(node.swim.members.get("m2")).toMatchObject({ state: "alive", incarnation: 3 });
});

test("accepts a restart at a new address while a stale claim is being verified", () => {
  const node = startWithDeparted();
  const ip = Uint8Array.of(10, 0, 0, 9);
  deliver(node, makeAliveMessage("m2", { incarnation: 5 }), makeAliveMessage("m2", { ip }));
  ackPings(node, "10.0.0.9:7946");
  expect(node.swim.members.get("m2")).toMatchObject({ state: "alive", address: { ip } });
});

test("verifies 90 returning members, at most 64 at a time", () => {
  const node = startWithDeparted(90);
  for (const name of listPeers(90)) deliver(node, makeAliveMessage(name));
  expect([ackPings(node), ackPings(node)]).toEqual([64, 26]);
  expect(node.swim.members.activeCount).toBe(91);
});
