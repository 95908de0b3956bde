import { describe, expect, test } from "vitest";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import { minutes, seconds } from "../../../src/base/units.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { seeds } from "../../support/seeds.ts";

/** Starts a stable cluster that contains `elder`, and clears the events emitted so far. */
function startClusterWithOwner(options: { others: number; seed?: number; loss?: number }): {
  cluster: SerfCluster;
  elder: ClusterNode;
  others: ClusterNode[];
} {
  const { others: count, ...rest } = options;
  const cluster = new SerfCluster(rest);
  const names = ["elder", ...Array.from({ length: count }, (_, index) => `m${index + 1}`)];
  const [elder, ...peers] = cluster.addJoined(names) as [ClusterNode, ...ClusterNode[]];
  cluster.run(seconds(30));
  for (const node of [elder, ...peers]) node.events.length = 0;
  return { cluster, elder, others: peers };
}

/** Returns the status and address that `node` has for the member named elder. */
function recordedAddress(node: ClusterNode): string {
  const member = node.serf.members().find(({ name }) => name === "elder");
  return member === undefined ? "nowhere" : `${member.status} ${formatAddress(member.address)}`;
}

/** Starts a second node named elder and joins it through `seedNode`. */
function startDuplicate(cluster: SerfCluster, seedNode: ClusterNode): ClusterNode {
  const duplicate = cluster.add("elder", { host: 99 });
  cluster.join(duplicate, seedNode);
  return duplicate;
}

describe("a new node that joins under an existing name", () => {
  test.for([0, 1, 2, 5, 12])(
    "shuts down the duplicate node and keeps the existing one, with %i other members",
    (count) => {
      const { cluster, elder, others: peers } = startClusterWithOwner({ others: count });
      const duplicate = startDuplicate(cluster, peers[0] ?? elder);
      cluster.run(seconds(30));
      expect(duplicate.stopped).toMatch(/^node name 'elder' is already in use at 10\.0\.0\.1:7946/);
      expect(elder.stopped).toBeUndefined();
      for (const node of peers) {
        expect({
          at: node.serf.local.name,
          held: recordedAddress(node),
          told: node.memberEvents,
        }).toEqual({
          at: node.serf.local.name,
          held: "alive 10.0.0.1:7946",
          told: [],
        });
      }
      expect(duplicate.log.messagesAt("error").join()).toMatch(
        /10\.0\.0\.99:7946 and at 10\.0\.0\.1:7946/,
      );
    },
  );

  test("shuts down the duplicate node within one query timeout if no member votes", () => {
    const { cluster, elder } = startClusterWithOwner({ others: 0 });
    const duplicate = startDuplicate(cluster, elder);
    cluster.run(seconds(5));
    expect(duplicate.stopped).toContain("[0 / 0]");
    expect(elder.stopped).toBeUndefined();
  });

  test("other members log both addresses of the conflicting name", () => {
    const { cluster, others: peers } = startClusterWithOwner({ others: 3 });
    startDuplicate(cluster, peers[0] as ClusterNode);
    cluster.run(seconds(10));
    expect((peers[0] as ClusterNode).log.messagesAt("warn")).toEqual([
      "Name conflict for 'elder' both 10.0.0.1:7946 and 10.0.0.99:7946 are claiming",
    ]);
  });

  test("shuts down the duplicate node even if it cannot reach the existing one", () => {
    const { cluster, elder, others: peers } = startClusterWithOwner({ others: 5 });
    const isBetween = (first: ClusterNode, second: ClusterNode): boolean =>
      first === elder && second.address.ip[3] === 99;
    cluster.link = (from, to) => !isBetween(from, to) && !isBetween(to, from);
    const duplicate = startDuplicate(cluster, peers[0] as ClusterNode);
    cluster.run(seconds(30));
    expect(duplicate.stopped).toBeDefined();
    expect(elder.stopped).toBeUndefined();
    for (const node of peers) expect(node.memberEvents).toEqual([]);
  });

  test("a member that cannot reach the existing node directly still rejects the duplicate", () => {
    const { cluster, elder, others: peers } = startClusterWithOwner({ others: 5 });
    const [partitioned] = peers as [ClusterNode];
    cluster.link = (from, to) =>
      !(from === partitioned && to === elder) && !(from === elder && to === partitioned);
    const duplicate = startDuplicate(cluster, partitioned);
    cluster.run(seconds(30));
    expect(duplicate.stopped).toBeDefined();
    expect(elder.stopped).toBeUndefined();
    for (const node of peers) expect(node.memberEvents).toEqual([]);
  });

  test.for(seeds(20))("never evicts the existing node under packet loss (SEED=%i)", (seed) => {
    const { cluster, elder, others: peers } = startClusterWithOwner({ others: 6, seed, loss: 0.1 });
    const duplicate = startDuplicate(cluster, peers[seed % 6] as ClusterNode);
    cluster.run(minutes(1));
    expect({ elder: elder.stopped, intruder: duplicate.up }).toEqual({
      elder: undefined,
      intruder: false,
    });
    for (const node of peers) {
      expect(recordedAddress(node)).toBe("alive 10.0.0.1:7946");
      expect(node.memberEvents.filter((event) => event.includes("elder"))).toEqual([]);
    }
  });

  test("keeps both nodes running and only logs the conflict if name resolution is disabled", () => {
    const cluster = new SerfCluster();
    const nodes = cluster.addJoined(["elder", "m1", "m2"], { nameResolution: false });
    const duplicate = cluster.add("elder", { host: 99, nameResolution: false });
    cluster.join(duplicate, nodes[1] as ClusterNode);
    cluster.run(minutes(2));
    expect([...nodes, duplicate].map(({ stopped }) => stopped)).toEqual(Array(4).fill(undefined));
    expect(duplicate.log.messagesAt("error").length).toBeGreaterThan(0);
    expect(duplicate.log.messagesAt("error").join()).toContain("(Resolution enabled: false)");
    for (const node of nodes.slice(1)) expect(recordedAddress(node)).toBe("alive 10.0.0.1:7946");
  });
});

describe("duplicate names after a partition heals", () => {
  /** Starts two clusters that each have a member named elder, then joins them. */
  function mergeClusters(sizes: [number, number], seed: number, after = minutes(2)) {
    const cluster = new SerfCluster({ seed });
    const sides = sizes.map((size, side) => {
      const names = ["elder", ...Array.from({ length: size }, (_, index) => `s${side}m${index}`)];
      return cluster.addJoined(names);
    }) as [ClusterNode[], ClusterNode[]];
    cluster.run(seconds(30));
    const [[first, firstPeer], [second, secondPeer]] = sides as unknown as [
      [ClusterNode, ClusterNode],
      [ClusterNode, ClusterNode],
    ];
    cluster.join(firstPeer, secondPeer);
    cluster.run(after);
    return { one: first, other: second, groups: sides };
  }

  test.for(seeds(5))(
    "keeps the node with the majority, and all members converge on it (SEED=%i)",
    (seed) => {
      const { one: first, other: second, groups: sides } = mergeClusters([5, 2], seed);
      expect([first.stopped, second.stopped]).toEqual([undefined, expect.any(String)]);
      for (const node of sides.flat()) {
        if (node.up) expect(recordedAddress(node)).toBe("alive 10.0.0.1:7946");
      }
    },
  );

  test.for(seeds(5))(
    "keeps exactly one node if both sides have the same size (SEED=%i)",
    (seed) => {
      // A tie may take several votes to resolve.
      const { one: first, other: second, groups: sides } = mergeClusters([3, 3], seed, minutes(6));
      expect([first, second].filter(({ up }) => up)).toHaveLength(1);
      const winnerAddress = formatAddress((first.up ? first : second).address);
      for (const node of sides.flat())
        if (node.up) expect(recordedAddress(node)).toBe(`alive ${winnerAddress}`);
    },
  );
});
