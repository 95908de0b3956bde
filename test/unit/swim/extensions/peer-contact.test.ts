import { expect, test } from "vitest";
import type { Bytes } from "../../../../src/base/units.ts";
import type { StreamId } from "../../../../src/swim/host.ts";
import { Keyring } from "../../../../src/wire/keyring.ts";
import { encodePacketMessage } from "../../../../src/wire/packet.ts";
import type { PingMessage, PushNodeState } from "../../../../src/wire/swim-messages.ts";
import { startRecordedQuery } from "../../../support/cluster/query-recorder.ts";
import { type ClusterNode, SerfCluster } from "../../../support/cluster/serf-cluster.ts";
import {
  address,
  makeAliveMessage,
  memberState,
  noBytes,
  SwimHarness,
  text,
} from "../../../support/cluster/swim-host.ts";

/** A source address that belongs to no member, as behind NAT. */
const unknownAddress = "10.9.9.9:40000";

const ping = (node: string, sourceNode: string): PingMessage => ({
  kind: "ping",
  seq: 1,
  node,
  sourceNode,
  sourceIp: noBytes,
  sourcePort: 0,
});

const pushPull = (...members: PushNodeState[]) =>
  ({ kind: "push-pull", join: false, members, userState: noBytes }) as const;

const localEntry = memberState("me", address("10.0.0.1:7946"));

function sendOnStream({ now, swim }: SwimHarness, bytes: Bytes): void {
  swim.receiveStream(now, swim.streams.accept(now, address(unknownAddress)) as StreamId, bytes);
}

type Input = (node: SwimHarness) => unknown;

const fromPeers: Record<string, Input> = {
  "a member's ping": (node) => node.receive(unknownAddress, ping("me", "m2")),
  "a member's TCP ping": (node) => node.request(ping("me", "m2")),
  "a late ack": (node) => node.receive(unknownAddress, { kind: "ack", seq: 1, payload: undefined }),
  "gossip about a member": (node) => node.receive(unknownAddress, makeAliveMessage("m3")),
  "a user message": (node) =>
    node.receive(unknownAddress, { kind: "user", payload: text("event") }),
  "a member's push/pull": (node) => node.request(pushPull(memberState("m2"), localEntry)),
};

const fromOthers: Record<string, Input> = {
  "an HTTP request": (node) => sendOnStream(node, text("GET / HTTP/1.1\r\n\r\n")),
  "an incomplete stream message": (node) => sendOnStream(node, Uint8Array.of(6)),
  "an undecodable datagram": ({ now, swim }) =>
    swim.receivePacket(now, address(unknownAddress), text("status")),
  "an anonymous ping": (node) => node.receive(unknownAddress, ping("", "")),
  "an anonymous TCP ping": (node) => node.request(ping("", "")),
  "a non-member's ping": (node) => node.receive(unknownAddress, ping("me", "unknown")),
  "a ping for another node": (node) =>
    node.receive(unknownAddress, ping("other", "m2"), makeAliveMessage("m9")),
  "an ack for a ping that was never sent": (node) =>
    node.receive(unknownAddress, { kind: "ack", seq: 9_999, payload: undefined }),
  "gossip about an unknown member": (node) =>
    node.receive(unknownAddress, { kind: "dead", node: "x", incarnation: 1, from: "y" }),
  "a packet from the local address": (node) =>
    node.receive("10.0.0.1:7946", { kind: "user", payload: text("response") }),
  "a push/pull with itself": (node) => node.request(pushPull(localEntry, memberState("m2"))),
};

function isIsolatedAfter(input: Input): boolean {
  const node = SwimHarness.started({ isolation: true });
  node.receive("10.0.0.2:7946", makeAliveMessage("m2"), makeAliveMessage("m3"));
  node.run(4_000);
  expect(node.swim.isIsolated(node.now)).toBe(true);
  input(node);
  return node.swim.isIsolated(node.now);
}

test.for(Object.entries(fromPeers))("%s ends an isolation", ([, input]) => {
  expect(isIsolatedAfter(input)).toBe(false);
});

test.for(Object.entries(fromOthers))("%s does not end an isolation", ([, input]) => {
  expect(isIsolatedAfter(input)).toBe(true);
});

function isolateNode(keyring?: Keyring): { cluster: SerfCluster; node: ClusterNode } {
  const cluster = new SerfCluster();
  const [node] = cluster.addJoined(["a", "b", "c"], { isolation: true, keyring }) as [ClusterNode];
  cluster.isolate(node);
  cluster.run(4_000);
  return { cluster, node };
}

test.for(["10.0.0.1:7946", unknownAddress])(
  "a node's own query ack from %s does not end its isolation",
  (from) => {
    const { cluster, node } = isolateNode();
    const query = startRecordedQuery(cluster, node);
    for (const { payload, to } of node.sent.splice(0)) {
      if (to.ip.at(-1) === 1) node.serf.receivePacket(cluster.now, address(from), payload);
    }
    expect(query.acks).toEqual(["a"]);
    expect(node.serf.health(cluster.now).isolated).toBe(true);
  },
);

test("a malformed datagram with a user message type byte does not end an isolation", () => {
  const { cluster, node } = isolateNode();
  node.serf.receivePacket(
    cluster.now,
    address(unknownAddress),
    encodePacketMessage({ kind: "user", payload: text("noise") }),
  );
  expect(node.serf.health(cluster.now).isolated).toBe(true);
});

test("an unencrypted ping that uses a member's name does not end the isolation of an encrypted node", () => {
  const { cluster, node } = isolateNode(new Keyring([new Uint8Array(16)]));
  node.serf.receivePacket(
    cluster.now,
    address(unknownAddress),
    encodePacketMessage(ping("a", "b")),
  );
  expect(node.serf.health(cluster.now).isolated).toBe(true);
});
