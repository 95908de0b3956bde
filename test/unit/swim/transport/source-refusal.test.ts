import { expect, test } from "vitest";
import { formatAddress } from "../../../../src/base/cluster/address.ts";
import { createSourceRefusal } from "../../../../src/swim/transport/source-refusal.ts";
import { startQuietNode } from "../../../support/cluster/swim-fixtures.ts";
import {
  address,
  makeAliveMessage,
  memberState,
  noBytes,
} from "../../../support/cluster/swim-host.ts";

const peer = "203.0.113.9:7946";

/** Starts a node whose filter admits no source, and lists the peers that refuse that node. */
function startFilteredNode(joinRefusal?: string) {
  const node = startQuietNode(0);
  const refusedBy: string[] = [];
  node.host.sourceFilter = {
    admits: () => false,
    findJoinRefusal: () => joinRefusal,
    onRefusedBy: (from) => refusedBy.push(formatAddress(from)),
  };
  return { node, refusedBy };
}

test("drops a packet from a source that is not admitted", () => {
  const { node } = startFilteredNode();
  node.receive(peer, makeAliveMessage("n2"));
  expect([Object.keys(node.view()), node.takePackets()]).toEqual([["me"], []]);
});

test("answers a push/pull from such a source with an error, and merges nothing", () => {
  const { node } = startFilteredNode();
  const members = [memberState("n2")];
  expect(node.request({ kind: "push-pull", join: true, members, userState: noBytes })).toEqual({
    reply: { kind: "error", error: expect.stringMatching(/10\.9\.9\.9.*trusted_networks/) },
    closed: true,
  });
  expect(Object.keys(node.view())).toEqual(["me"]);
});

test("reads the response to its own join, although the filter would not admit the seed", () => {
  const { node } = startFilteredNode();
  node.swim.join(0, [address(peer)], () => {});
  const members = [memberState("n2")];
  node.reply(node.takeDial().stream, {
    kind: "push-pull",
    join: false,
    members,
    userState: noBytes,
  });
  expect(Object.keys(node.view())).toEqual(["me", "n2"]);
});

test("fails a join that the filter refuses, without connecting", () => {
  const { node } = startFilteredNode("untrusted");
  const results = [];
  node.swim.join(0, [address(peer)], (result) => results.push(result));
  expect(results).toMatchObject([{ contacted: 0, failures: [{ reason: "untrusted" }] }]);
  expect(node.takeDial()).toBeUndefined();
});

test.for([
  { reply: createSourceRefusal(address("203.0.113.1:1")), reported: [peer] },
  { reply: { kind: "error", error: "too many requests" }, reported: [] },
])("reports a refusal by $reported if a TCP ping gets $reply.error", ({ reply, reported }) => {
  const { node, refusedBy } = startFilteredNode();
  node.swim.pingOverTcp(0, { name: "n2", address: address(peer) }, () => {});
  node.reply(node.takeDial().stream, reply);
  expect(refusedBy).toEqual(reported);
});
