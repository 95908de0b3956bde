import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { validateNodeName } from "../../../src/swim/members/member.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { peerAddress, SerfHarness } from "../../support/cluster/serf-harness.ts";

test("neither sends nor processes coordinates if they are disabled", () => {
  const local = new SerfHarness({ coordinates: false });
  local.takeSent();
  const { ip: sourceIp, port: sourcePort } = peerAddress(2);
  const ping = { kind: "ping", seq: 7, node: "self", sourceNode: "peer" } as const;
  local.receive({ ...ping, sourceIp, sourcePort });
  const [sent] = local.takeSent();
  expect(sent?.message).toMatchObject({ kind: "ack", payload: undefined });

  const cluster = new SerfCluster();
  const [without, peer] = [cluster.add("a", { coordinates: false }), cluster.add("b")];
  cluster.join(without, peer);
  cluster.run(seconds(30));
  expect(without.view).toEqual({ a: "alive", b: "alive" });
  expect(without.serf.coordinate("b")).toBeUndefined();
  expect(peer.serf.coordinate("a")).toBeUndefined();
});

test("rejects members with invalid names if validateNames is set", () => {
  const cluster = new SerfCluster();
  const strict = cluster.add("strict", { validateNames: true });
  const lax = cluster.add("lax");
  const odd = cluster.add("o d d");
  const join = (node: ClusterNode): void => cluster.join(node, lax);
  [strict, odd].forEach(join);
  cluster.run(seconds(10));
  expect(strict.view).toEqual({ lax: "alive", strict: "alive" });
  expect(lax.view).toEqual({ lax: "alive", "o d d": "alive", strict: "alive" });
});

test.for([
  { name: "web-1.example.org", valid: true },
  { name: "x".repeat(128), valid: true },
  { name: "x".repeat(129), valid: false },
  { name: "a_b", valid: false },
  { name: "a b", valid: false },
  { name: "bär", valid: false },
])("node name validation returns $valid for $name", ({ name, valid }) => {
  expect(validateNodeName(name) === undefined).toBe(valid);
});
