import { describe, expect, test } from "vitest";
import { toIpv4MappedIp } from "../../../src/base/cluster/address.ts";
import {
  addressOf,
  deliver,
  listPeers,
  makeDeadMessage,
  makeSuspectMessage,
  startIdleNode,
  startQuietNode,
  takeMessages,
} from "../../support/cluster/swim-fixtures.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  stockVersions,
  text,
} from "../../support/cluster/swim-host.ts";

const localAddress = address("10.0.0.1:7946");
const newAddress = address("10.0.9.9:7000");
const previous = { address: address("10.0.8.8:7946"), meta: text("old"), versions: stockVersions };

describe("adoptIpEncoding", () => {
  const mapped = toIpv4MappedIp(localAddress.ip);

  test.for([
    { node: "me", incarnation: 1, port: 7_946, source: "gossip", length: 16 },
    { node: "me", incarnation: 2, port: 7_946, source: "gossip", length: 16 },
    { node: "me", incarnation: 0, port: 7_946, source: "gossip", length: 4 },
    { node: "me", incarnation: 0, port: 7_946, source: "join", length: 16 },
    { node: "me", incarnation: 1, port: 7_000, source: "join", length: 4 },
    { node: "m2", incarnation: 1, port: 7_946, source: "join", length: 4 },
  ] as const)(
    "uses a $length-byte IP after a 16-byte one for $node, incarnation $incarnation, port $port by $source",
    ({ length, source, ...fields }) => {
      const { swim } = startQuietNode(0);
      swim.self.adoptIpEncoding(makeAliveMessage("me", { ...fields, ip: mapped }), source);
      expect(swim.local.address.ip).toHaveLength(length);
    },
  );

  test("is applied to gossip", () => {
    const node = startQuietNode(0);
    deliver(node, makeAliveMessage("me", { ip: mapped }));
    expect(node.swim.local.address.ip).toEqual(mapped);
  });
});

test("broadcasts a move, and reports the old address as a name conflict", () => {
  const node = startIdleNode(1);
  node.swim.self.move(node.now, localAddress);
  expect(node.delegate.events).toEqual([]);
  node.swim.self.move(node.now, newAddress);
  expect(node.delegate.events).toEqual(["update me", "rival 10.0.0.1:7946 alive 1 by exchange"]);
  expect(node.host.observations).toEqual([
    { kind: "moved", node: "me", from: "10.0.0.1:7946", to: "10.0.9.9:7000", incarnation: 2 },
  ]);
  node.run(200);
  expect(takeMessages(node, "alive")).toMatchObject([{ ...newAddress, incarnation: 2 }]);
});

test("refutes with an extra incarnation after a name conflict", () => {
  const node = startQuietNode(1);
  deliver(node, makeAliveMessage("me"), makeSuspectMessage("me", "m2", 5));
  expect(node.swim.local.incarnation).toBe(7);
});

test("reasserts itself two incarnations above a peer's record", () => {
  const node = startIdleNode(1);
  node.swim.self.reassert(5);
  node.run(200);
  expect(takeMessages(node, "alive")).toMatchObject([{ node: "me", incarnation: 7 }]);
});

test("announces itself to every peer that has not left", () => {
  const node = startQuietNode(3);
  deliver(node, makeDeadMessage("m2"), makeDeadMessage("m3", "m3"));
  node.swim.self.announce();
  expect(
    takeMessages(node, "alive")
      .map(({ to }) => to)
      .sort(),
  ).toEqual(["m2", "m4"].map(addressOf));
});

test("announces itself to named peers, except unknown ones and those at its own address", () => {
  const node = startQuietNode(2);
  deliver(node, makeAliveMessage("twin", localAddress));
  node.swim.self.announceTo(["unknown", "me", "twin", "m3"]);
  expect(takeMessages(node, "alive")).toMatchObject([{ to: addressOf("m3"), node: "me" }]);
});

test("sends an announcement to at most 256 peers", () => {
  const node = startQuietNode(257);
  node.swim.self.announce();
  expect(node.takeOutputs()).toHaveLength(256);
  node.swim.self.announceTo(listPeers(257));
  expect(node.takeOutputs()).toHaveLength(256);
});

test("releases a previous address with a leave just below the current incarnation", () => {
  const node = startQuietNode(1);
  node.swim.self.reassert(5);
  node.swim.self.releaseAddress("m2", previous);
  expect(node.takePackets()).toMatchObject([
    {
      to: addressOf("m2"),
      messages: [
        { kind: "alive", node: "me", incarnation: 6, ...previous.address, meta: previous.meta },
        makeDeadMessage("me", "me", 6),
      ],
    },
  ]);
});

test("does not move or announce itself while it is leaving", () => {
  const node = startQuietNode(1);
  const { self, local } = node.swim;
  self.leaving = true;
  self.move(0, newAddress);
  self.reassert(5);
  self.announce();
  self.announceTo(["m2"]);
  expect(local).toMatchObject({ address: localAddress, incarnation: 1 });
  expect(node.takeOutputs()).toEqual([]);
});

test("accepts 512 bytes of metadata and no more", () => {
  const { self } = startQuietNode(0).swim;
  self.update(0, new Uint8Array(512), () => {});
  expect(() => self.update(0, new Uint8Array(513), () => {})).toThrow("maxMetaBytes");
});

test("joins the member table only once", () => {
  const node = startQuietNode(0);
  node.swim.self.setAlive(0, noBytes);
  expect(node.swim.members.totalCount).toBe(1);
});
