import { describe, expect, test } from "vitest";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import { randomIntBelow, SeededRandom } from "../../../src/base/random.ts";
import { minutes, seconds } from "../../../src/base/units.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { seeds } from "../../support/seeds.ts";

const sizes = [1, 2, 6];

/**
 * A cluster of some peers and a node named n, on a network that drops, duplicates and reorders
 * packets.
 */
class LossyCluster {
  readonly cluster: SerfCluster;
  readonly peers: ClusterNode[];
  readonly n: ClusterNode;
  readonly #random: SeededRandom;

  constructor(seed: number, size: number) {
    this.cluster = new SerfCluster({ seed, loss: 0.1, duplicates: 0.1, jitter: 30 });
    this.#random = new SeededRandom(seed, 5);
    this.peers = Array.from({ length: size }, (_, index) => this.cluster.add(`m${index + 1}`));
    this.n = this.cluster.add("n");
    for (const node of [...this.peers.slice(1), this.n]) this.#join(node);
    this.cluster.run(seconds(30));
  }

  /** Advances time by a random amount below `limit`. */
  runRandomTime(limit: number): void {
    this.cluster.run(randomIntBelow(this.#random, limit));
  }

  start(name: string, host: number): ClusterNode {
    const node = this.cluster.add(name, { host });
    this.#join(node);
    return node;
  }

  recordedAddresses(node: ClusterNode): string[] {
    const { name } = node.serf.local;
    return this.peers.map((peer) => {
      const member = peer.serf.members().find((candidate) => candidate.name === name);
      return member === undefined ? "nowhere" : `${member.status} ${formatAddress(member.address)}`;
    });
  }

  /** Asserts that `node` is running and that all peers have it as alive at its current address. */
  expectConverged(node: ClusterNode): void {
    expect(node.stopped).toBeUndefined();
    const expected = `alive ${formatAddress(node.address)}`;
    expect(this.recordedAddresses(node)).toEqual(this.peers.map(() => expected));
  }

  #join(node: ClusterNode): void {
    this.cluster.join(node, this.peers[0] as ClusterNode);
  }
}

const hostNumber = ({ address }: ClusterNode): number => address.ip[3] as number;

describe.for(sizes)("address changes on a lossy network with %i peers", (size) => {
  test.for(seeds(5))("converges when a node moves to a new address and back (SEED=%i)", (seed) => {
    const scenario = new LossyCluster(seed, size);
    const { cluster, n } = scenario;
    cluster.crash(n);
    scenario.runRandomTime(8_000);
    const moved = scenario.start("n", 77);
    scenario.runRandomTime(8_000);
    cluster.crash(moved);
    scenario.runRandomTime(8_000);
    const restarted = scenario.start("n", hostNumber(n));
    cluster.run(seconds(20));
    scenario.expectConverged(restarted);
  });

  test.for(seeds(5))("converges when another node takes over the old address (SEED=%i)", (seed) => {
    const scenario = new LossyCluster(seed, size);
    const { cluster, n } = scenario;
    cluster.crash(n);
    scenario.runRandomTime(3_000);
    const successor = scenario.start("heir", hostNumber(n));
    scenario.runRandomTime(8_000);
    const restarted = scenario.start("n", 77);
    cluster.run(seconds(20));
    scenario.expectConverged(restarted);
    scenario.expectConverged(successor);
  });

  test.for(seeds(5))("converges when two nodes swap addresses (SEED=%i)", (seed) => {
    const scenario = new LossyCluster(seed, size);
    const { cluster, n } = scenario;
    const partner = scenario.start("partner", 60);
    cluster.run(seconds(20));
    cluster.crash(n);
    cluster.crash(partner);
    scenario.runRandomTime(6_000);
    const restarted = scenario.start("n", 60);
    scenario.runRandomTime(3_000);
    const peer = scenario.start("partner", hostNumber(n));
    cluster.run(seconds(30));
    scenario.expectConverged(restarted);
    scenario.expectConverged(peer);
  });

  test.for(seeds(5))(
    "shuts down a paused node that resumes after another node took over its name (SEED=%i)",
    (seed) => {
      const scenario = new LossyCluster(seed, size);
      const { cluster, n } = scenario;
      cluster.pause(n);
      scenario.runRandomTime(8_000);
      const restarted = scenario.start("n", 77);
      cluster.run(seconds(20));
      scenario.expectConverged(restarted);
      scenario.runRandomTime(60_000);
      cluster.resume(n);
      cluster.run(minutes(5));
      expect(n.stopped).toBeDefined();
      scenario.expectConverged(restarted);
    },
  );
});
