import { expect, test } from "vitest";
import { minutes, seconds } from "../../../src/base/units.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import {
  type ClusterNode,
  emptySnapshot,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  SwimHarness,
} from "../../support/cluster/swim-host.ts";

/** Starts three production nodes, kills the third, and gives its address to a staging node. */
function reuseAddress(seed: number) {
  const cluster = new SerfCluster({ seed });
  const [prod1, prod2, prod3] = cluster.addJoined(["prod1", "prod2", "prod3"], {
    snapshot: emptySnapshot,
  }) as [ClusterNode, ClusterNode, ClusterNode];
  const { snapshot } = prod1;
  cluster.kill(prod3);
  expect(cluster.runUntil(() => cluster.countSwimStates("prod3").dead === 2, minutes(1))).toBe(
    true,
  );
  const staging = cluster.add("staging", { host: 3 });
  return { cluster, prod1, prod2, snapshot, staging };
}

test.for([1, 2, 3])(
  "does not reconnect to another cluster at a failed member's address (SEED=%i)",
  (seed) => {
    const { cluster, prod1, staging } = reuseAddress(seed);
    cluster.run(minutes(5));
    expect(prod1.log.messagesAt("info")).toContain("attempting reconnect to prod3 10.0.0.3:7946");
    expect(prod1.view).toEqual({ prod1: "alive", prod2: "alive", prod3: "failed" });
    expect(staging.view).toEqual({ staging: "alive" });
  },
);

test.for([1, 2, 3])(
  "does not gossip joins or events to a dead member's address (SEED=%i)",
  (seed) => {
    const { cluster, prod1, staging } = reuseAddress(seed);
    cluster.join(cluster.add("prod4", { host: 9 }), prod1);
    prod1.serf.userEvent(cluster.now, "deploy", noBytes, false);
    cluster.run(minutes(1));
    expect(staging.view).toEqual({ staging: "alive" });
    expect(staging.events.filter(({ kind }) => kind === "user")).toEqual([]);
  },
);

test("does not rejoin another cluster at an address in the snapshot", () => {
  const { cluster, prod1, prod2, snapshot, staging } = reuseAddress(1);
  for (const node of [prod1, prod2]) cluster.kill(node);
  const restarted = cluster.add("prod1", { host: 1, snapshot });
  cluster.run(minutes(2));
  expect([restarted.view, staging.view]).toEqual([{ prod1: "alive" }, { staging: "alive" }]);
  expect(restarted.swimLog.messagesAt("warn")).toContainEqual(
    expect.stringContaining("not rejoining"),
  );
});

test("rejoins an encrypted cluster from the snapshot after all node names have changed", () => {
  const cluster = new SerfCluster();
  const keyring = new Keyring([new Uint8Array(16)]);
  const nodes = cluster.addJoined(["a", "b"], { keyring, snapshot: emptySnapshot });
  const { snapshot } = nodes[0] as ClusterNode;
  for (const node of nodes) cluster.kill(node);
  cluster.add("b2", { host: 2, keyring });
  const restarted = cluster.add("a2", { host: 1, keyring, snapshot });
  cluster.run(seconds(5));
  expect(restarted.view).toEqual({ a2: "alive", b2: "alive" });
});

test("does not try to reconnect to an address that a new member of the same cluster uses", () => {
  const { cluster, prod1, staging } = reuseAddress(1);
  cluster.join(staging, prod1);
  cluster.run(seconds(5));
  const warnings = staging.swimLog.messagesAt("warn");
  cluster.run(minutes(5));
  expect(staging.swimLog.messagesAt("warn")).toEqual(warnings);
});

test("ignores the broadcasts that are piggybacked on a ping for another node", () => {
  const node = SwimHarness.started();
  const { ip: sourceIp, port: sourcePort } = address("10.0.0.2:7946");
  const ping = {
    kind: "ping",
    seq: 1,
    node: "other",
    sourceNode: "m2",
    sourceIp,
    sourcePort,
  } as const;
  node.receive("10.0.0.2:7946", ping, makeAliveMessage("m2"));
  expect(node.view()).toEqual({ me: "alive 1" });
});
