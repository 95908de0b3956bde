import { expect, test } from "vitest";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import { hours, minutes, seconds } from "../../../src/base/units.ts";
import {
  type ClusterNode,
  type NodeOptions,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";

const names = ["n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8", "n9"];
const seeds = [1, 2];

/** Starts a ten-node cluster and splits the nodes into two sides, without partitioning them yet. */
function startTwoSides(seed: number, options: NodeOptions = {}) {
  const cluster = new SerfCluster({ seed, loss: 0.01 });
  const nodes = cluster.addJoined(names, options);
  cluster.run(seconds(30));
  return { cluster, nodes, sideA: nodes.slice(0, 5), sideB: nodes.slice(5) };
}

/** Returns the distinct member lists (name, status and address) of `nodes`. */
function distinctViews(nodes: readonly ClusterNode[]): string[] {
  const descriptions = nodes.map(({ serf }) =>
    serf
      .members()
      .map(({ address, name, status }) => `${name} ${status} ${formatAddress(address)}`)
      .join(", "),
  );
  return [...new Set(descriptions)];
}

function allAlive(nodes: readonly ClusterNode[]): string[] {
  const sorted = [...nodes].sort((a, b) => (a.serf.local.name < b.serf.local.name ? -1 : 1));
  return [
    sorted
      .map(({ address, serf }) => `${serf.local.name} alive ${formatAddress(address)}`)
      .join(", "),
  ];
}

/** Runs until every node sees all nodes as alive, for at most `limit`. Returns the elapsed time. */
function runUntilConverged(
  cluster: SerfCluster,
  nodes: readonly ClusterNode[],
  limit: number,
): number {
  const startedAt = cluster.now;
  const expected = allAlive(nodes);
  while (cluster.now - startedAt < limit) {
    cluster.run(seconds(1));
    if (distinctViews(nodes).join() === expected.join()) return cluster.now - startedAt;
  }
  expect(distinctViews(nodes)).toEqual(expected);
  return limit;
}

test.for(seeds)("heals a ten-minute partition (SEED=%i)", (seed) => {
  const { cluster, nodes, sideA, sideB } = startTwoSides(seed);
  cluster.partition(sideA, sideB);
  cluster.run(minutes(10));
  expect(sideA[0]?.view).toMatchObject({ n4: "alive", n5: "failed", n9: "failed" });
  expect(sideB[0]?.view).toMatchObject({ n4: "failed", n5: "alive", n9: "alive" });
  cluster.healPartition();
  expect(runUntilConverged(cluster, nodes, minutes(2))).toBeLessThan(minutes(1.5));
});

test("heals a one-hour partition", () => {
  const cluster = new SerfCluster({ seed: 3 });
  const nodes = cluster.addJoined(names.slice(0, 4));
  cluster.partition(nodes.slice(0, 2), nodes.slice(2));
  cluster.run(hours(1));
  cluster.healPartition();
  runUntilConverged(cluster, nodes, minutes(2));
});

test.for(seeds)("reconnects a single node that was partitioned (SEED=%i)", (seed) => {
  const { cluster, nodes } = startTwoSides(seed);
  cluster.partition(nodes.slice(0, 9), nodes.slice(9));
  cluster.run(minutes(10));
  expect(nodes[9]?.view).toMatchObject({ n0: "failed", n9: "alive" });
  cluster.healPartition();
  runUntilConverged(cluster, nodes, minutes(2));
});

test.for(seeds)(
  "stays partitioned until an explicit join once both sides have reaped each other (SEED=%i)",
  (seed) => {
    const { cluster, nodes, sideA, sideB } = startTwoSides(seed, { reconnectTimeout: minutes(5) });
    cluster.partition(sideA, sideB);
    cluster.run(minutes(10));
    expect(Object.keys(sideA[0]?.view ?? {})).toEqual(names.slice(0, 5));
    expect(Object.keys(sideB[0]?.view ?? {})).toEqual(names.slice(5));
    cluster.healPartition();
    cluster.run(minutes(2));
    expect(Object.keys(sideA[0]?.view ?? {})).toEqual(names.slice(0, 5));
    cluster.join(sideA[3] as ClusterNode, sideB[2] as ClusterNode);
    runUntilConverged(cluster, nodes, minutes(1));
  },
);

test.for(seeds)(
  "merges the cluster with a single join after one side restarts at new addresses (SEED=%i)",
  (seed) => {
    const { cluster, sideA, sideB } = startTwoSides(seed);
    cluster.partition(sideA, sideB);
    cluster.run(minutes(5));
    for (const node of sideB) cluster.crash(node);
    const moved = names.slice(5).map((name) => cluster.add(name));
    cluster.partition(sideA, moved);
    const [first, ...rest] = moved as [ClusterNode, ...ClusterNode[]];
    for (const node of rest) cluster.join(node, first);
    cluster.run(minutes(5));
    expect(Object.keys(first.view)).toEqual(names.slice(5));
    cluster.healPartition();
    cluster.join(moved[2] as ClusterNode, sideA[1] as ClusterNode);
    runUntilConverged(cluster, [...sideA, ...moved], minutes(2));
  },
);

test.for(seeds)("reconnects to a side that restarted at the same addresses (SEED=%i)", (seed) => {
  const { cluster, sideA, sideB } = startTwoSides(seed);
  cluster.partition(sideA, sideB);
  cluster.run(minutes(5));
  for (const node of sideB) cluster.crash(node);
  const restarted = sideB.map(({ address, serf }) =>
    cluster.add(serf.local.name, { host: address.ip[3] as number }),
  );
  const [first, ...rest] = restarted as [ClusterNode, ...ClusterNode[]];
  for (const node of rest) cluster.join(node, first);
  cluster.run(minutes(5));
  cluster.healPartition();
  runUntilConverged(cluster, [...sideA, ...restarted], minutes(3));
});
