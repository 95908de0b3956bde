import { describe, expect, test } from "vitest";
import { formatAddress } from "../../src/base/address.js";
import { minutes, seconds } from "../../src/base/units.js";
import { seeds } from "../support/seeds.js";
import { type ClusterNode, SerfCluster } from "../support/serf-cluster.js";

/** Starts a stable cluster that contains `elder`, and clears the events emitted so far. */
function groupWithElder(options: { others: number; seed?: number; loss?: number }): {
  cluster: SerfCluster;
  elder: ClusterNode;
  others: ClusterNode[];
} {
  const { others: count, ...rest } = options;
  const cluster = new SerfCluster(rest);
  const names = ["elder", ...Array.from({ length: count }, (_, index) => `m${index + 1}`)];
  const [elder, ...others] = cluster.addGroup(names) as [ClusterNode, ...ClusterNode[]];
  cluster.run(seconds(30));
  for (const node of [elder, ...others]) node.events.length = 0;
  return { cluster, elder, others };
}

/** Returns the status and address that `node` has for the member named elder. */
function heldAt(node: ClusterNode): string {
  const member = node.serf.members().find(({ name }) => name === "elder");
  return member === undefined ? "nowhere" : `${member.status} ${formatAddress(member.address)}`;
}

/** Starts a second node named elder and joins it through `seedNode`. */
function intrude(cluster: SerfCluster, through: ClusterNode): ClusterNode {
  const intruder = cluster.add("elder", { host: 99 });
  cluster.join(intruder, through);
  return intruder;
}

describe("a new node that joins under an existing name", () => {
  test.for([0, 1, 2, 5, 12])(
    "stops the duplicate and keeps the existing node, with %i other members",
    (count) => {
      const { cluster, elder, others } = groupWithElder({ others: count });
      const intruder = intrude(cluster, others[0] ?? elder);
      cluster.run(seconds(30));
      expect(intruder.stopped).toMatch(
        /^the name 'elder' is in use by another node at 10\.0\.0\.1:7946/,
      );
      expect(elder.stopped).toBeUndefined();
      for (const node of others) {
        expect({ at: node.serf.local.name, held: heldAt(node), told: node.told }).toEqual({
          at: node.serf.local.name,
          held: "alive 10.0.0.1:7946",
          told: [],
        });
      }
      expect(intruder.log.at("error").join()).toMatch(/10\.0\.0\.99:7946 and at 10\.0\.0\.1:7946/);
    },
  );

  test("stops the duplicate within one query timeout if nobody votes", () => {
    const { cluster, elder } = groupWithElder({ others: 0 });
    const intruder = intrude(cluster, elder);
    cluster.run(seconds(5));
    expect(intruder.stopped).toContain("[0 / 0]");
    expect(elder.stopped).toBeUndefined();
  });

  test("logs both addresses on the other members", () => {
    const { cluster, others } = groupWithElder({ others: 3 });
    intrude(cluster, others[0] as ClusterNode);
    cluster.run(seconds(10));
    expect((others[0] as ClusterNode).log.at("warn")).toEqual([
      "Name conflict for 'elder' both 10.0.0.1:7946 and 10.0.0.99:7946 are claiming",
    ]);
  });

  test("stops the duplicate even if it cannot reach the existing node", () => {
    const { cluster, elder, others } = groupWithElder({ others: 5 });
    const isBetween = (one: ClusterNode, other: ClusterNode): boolean =>
      one === elder && other.address.ip[3] === 99;
    cluster.link = (from, to) => !isBetween(from, to) && !isBetween(to, from);
    const intruder = intrude(cluster, others[0] as ClusterNode);
    cluster.run(seconds(30));
    expect(intruder.stopped).toBeDefined();
    expect(elder.stopped).toBeUndefined();
    for (const node of others) expect(node.told).toEqual([]);
  });

  test("rejects the duplicate on a member that cannot reach the existing node directly", () => {
    const { cluster, elder, others } = groupWithElder({ others: 5 });
    const [cutOff] = others as [ClusterNode];
    cluster.link = (from, to) =>
      !(from === cutOff && to === elder) && !(from === elder && to === cutOff);
    const intruder = intrude(cluster, cutOff);
    cluster.run(seconds(30));
    expect(intruder.stopped).toBeDefined();
    expect(elder.stopped).toBeUndefined();
    for (const node of others) expect(node.told).toEqual([]);
  });

  test.for(seeds(20))("never evicts the existing node under packet loss (SEED=%i)", (seed) => {
    const { cluster, elder, others } = groupWithElder({ others: 6, seed, loss: 0.1 });
    const intruder = intrude(cluster, others[seed % 6] as ClusterNode);
    cluster.run(minutes(1));
    expect({ elder: elder.stopped, intruder: intruder.up }).toEqual({
      elder: undefined,
      intruder: false,
    });
    for (const node of others) {
      expect(heldAt(node)).toBe("alive 10.0.0.1:7946");
      expect(node.told.filter((event) => event.includes("elder"))).toEqual([]);
    }
  });

  test("keeps both nodes running and only logs the conflict if name resolution is disabled", () => {
    const cluster = new SerfCluster();
    const nodes = cluster.addGroup(["elder", "m1", "m2"], { nameResolution: false });
    const intruder = cluster.add("elder", { host: 99, nameResolution: false });
    cluster.join(intruder, nodes[1] as ClusterNode);
    cluster.run(minutes(2));
    expect([...nodes, intruder].map(({ stopped }) => stopped)).toEqual(Array(4).fill(undefined));
    expect(intruder.log.at("error").length).toBeGreaterThan(0);
    expect(intruder.log.at("error").join()).toContain("(Resolution enabled: false)");
    for (const node of nodes.slice(1)) expect(heldAt(node)).toBe("alive 10.0.0.1:7946");
  });
});

describe("duplicate names after a partition heals", () => {
  /** Starts two clusters that each have a member named elder, then joins them. */
  function healed(sizes: [number, number], seed: number, after = minutes(2)) {
    const cluster = new SerfCluster({ seed });
    const groups = sizes.map((size, side) => {
      const names = ["elder", ...Array.from({ length: size }, (_, index) => `s${side}m${index}`)];
      return cluster.addGroup(names);
    }) as [ClusterNode[], ClusterNode[]];
    cluster.run(seconds(30));
    const [[one, firstOther], [other, secondOther]] = groups as unknown as [
      [ClusterNode, ClusterNode],
      [ClusterNode, ClusterNode],
    ];
    cluster.join(firstOther, secondOther);
    cluster.run(after);
    return { one, other, groups };
  }

  test.for(seeds(5))(
    "keeps the node with the majority, and all members converge on it (SEED=%i)",
    (seed) => {
      const { one, other, groups } = healed([5, 2], seed);
      expect([one.stopped, other.stopped]).toEqual([undefined, expect.any(String)]);
      for (const node of groups.flat()) {
        if (node.up) expect(heldAt(node)).toBe("alive 10.0.0.1:7946");
      }
    },
  );

  test.for(seeds(5))(
    "keeps exactly one node if both sides have the same size (SEED=%i)",
    (seed) => {
      // A tie may take several votes to resolve.
      const { one, other, groups } = healed([3, 3], seed, minutes(6));
      expect([one, other].filter(({ up }) => up)).toHaveLength(1);
      const stays = formatAddress((one.up ? one : other).address);
      for (const node of groups.flat()) if (node.up) expect(heldAt(node)).toBe(`alive ${stays}`);
    },
  );
});
