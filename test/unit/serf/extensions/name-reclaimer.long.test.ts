import { describe, expect, test } from "vitest";
import {
  formatAddress,
  isSameAddress,
  toIpv4MappedIp,
} from "../../../../src/base/cluster/address.ts";
import { type Millis, minutes, seconds } from "../../../../src/base/units.ts";
import { type ClusterNode, SerfCluster } from "../../../support/cluster/serf-cluster.ts";
import {
  peerAddress,
  remoteState,
  SerfHarness,
  stockVersions,
} from "../../../support/cluster/serf-harness.ts";
import { serfLikeOptions, simulateSerfCoalescing } from "../../../support/cluster/serf-like.ts";
import { seeds } from "../../../support/seeds.ts";

const noBytes = new Uint8Array();
const newAddress = "10.0.0.77:7946";

/** Returns the status and address that `node` has for the member named n. */
function recordedAddress(node: ClusterNode): string {
  const member = node.serf.members().find(({ name }) => name === "n");
  return member === undefined ? "nowhere" : `${member.status} ${formatAddress(member.address)}`;
}

interface MixedCluster {
  readonly cluster: SerfCluster;
  readonly serfNodes: ClusterNode[];
  readonly gossipdNodes: ClusterNode[];
  readonly n: ClusterNode;
}

/** Starts a cluster of Serf-like nodes, gossipd nodes and the node n that the tests restart. */
function startCluster(options: {
  serfCount: number;
  gossipdCount?: number;
  seed?: number;
  loss?: number;
}): MixedCluster {
  const { gossipdCount = 0, serfCount, ...rest } = options;
  const cluster = new SerfCluster(rest);
  const names = (prefix: string, number: number): string[] =>
    Array.from({ length: number }, (_, index) => `${prefix}${index + 1}`);
  const serfNodes = cluster.addJoined(names("serf", serfCount), serfLikeOptions);
  const gossipdNodes = names("gossipd", gossipdCount).map((name) => cluster.add(name));
  const n = cluster.add("n");
  for (const node of [...gossipdNodes, n]) cluster.join(node, serfNodes[0] as ClusterNode);
  cluster.run(seconds(20));
  return { cluster, serfNodes, gossipdNodes, n };
}

function restartAtNewAddress({ cluster, serfNodes }: MixedCluster): ClusterNode {
  const restarted = cluster.add("n", { host: 77 });
  cluster.join(restarted, serfNodes[0] as ClusterNode);
  return restarted;
}

/**
 * Returns the events about n that Serf's coalescer would have delivered to handlers after `since`.
 */
function serfEventsSince(node: ClusterNode, since: number): string[] {
  const before = simulateSerfCoalescing({
    history: node.history.filter(({ at }) => at <= since),
  } as ClusterNode);
  return simulateSerfCoalescing(node)
    .filter(({ member }) => member.name === "n")
    .slice(before.filter(({ member }) => member.name === "n").length)
    .map(({ kind, member }) => `${kind} ${formatAddress(member.address)}`);
}

function timeUntilConverged(
  { cluster, serfNodes, gossipdNodes }: MixedCluster,
  limit: Millis,
): Millis {
  const start = cluster.now;
  const all = [...serfNodes, ...gossipdNodes];
  while (cluster.now < start + limit) {
    cluster.run(50);
    if (all.every((node) => recordedAddress(node) === `alive ${newAddress}`))
      return cluster.now - start;
  }
  return Number.POSITIVE_INFINITY;
}

describe("a running node whose address changes", () => {
  for (const delay of [200, 2_000, 30_000]) {
    test.for(seeds(5))(
      `converges on the new address if the node notices after ${delay} ms (SEED=%i)`,
      (seed) => {
        const mixed = startCluster({ serfCount: 3, gossipdCount: 3, seed, loss: 0.02 });
        const { cluster, n, gossipdNodes } = mixed;
        cluster.readdress(n, 77);
        cluster.run(delay);
        n.serf.move(cluster.now, n.address);
        cluster.flush(n);
        cluster.run(seconds(1));
        for (const node of gossipdNodes) expect(recordedAddress(node)).toBe(`alive ${newAddress}`);
        expect(timeUntilConverged(mixed, seconds(8))).toBeLessThan(seconds(8));
        cluster.run(seconds(60));
        expect(n.stopped).toBeUndefined();
        expect(n.serf.counters.conflicts).toBe(0);
        for (const node of [...mixed.serfNodes, ...gossipdNodes, n]) {
          expect(recordedAddress(node)).toBe(`alive ${newAddress}`);
        }
      },
    );
  }
});

describe("reclaiming a name from Serf agents", () => {
  for (const downtime of [0, 1_500, 4_000, 7_000, 12_000, 25_000]) {
    test.for(seeds(5))(
      `converges on the new address within 6 s after ${downtime} ms of downtime (SEED=%i)`,
      (seed) => {
        const mixed = startCluster({ serfCount: 4, seed, loss: 0.02 });
        mixed.cluster.crash(mixed.n);
        mixed.cluster.run(downtime);
        const since = mixed.cluster.now;
        const restarted = restartAtNewAddress(mixed);
        expect(timeUntilConverged(mixed, seconds(6))).toBeLessThan(seconds(6));
        mixed.cluster.run(seconds(10));
        expect(restarted.stopped).toBeUndefined();
        for (const node of mixed.serfNodes) {
          expect(recordedAddress(node)).toBe(`alive ${newAddress}`);
          expect(serfEventsSince(node, since).at(-1)).toBe(`member-join ${newAddress}`);
        }
      },
    );
  }

  test.for(seeds(10))("converges within 40 s under packet loss (SEED=%i)", (seed) => {
    const mixed = startCluster({ serfCount: 5, gossipdCount: 2, seed, loss: 0.1 });
    mixed.cluster.crash(mixed.n);
    mixed.cluster.run(seconds(seed));
    const restarted = restartAtNewAddress(mixed);
    expect(timeUntilConverged(mixed, seconds(40))).toBeLessThan(seconds(40));
    expect(restarted.stopped).toBeUndefined();
  });

  test.for(seeds(5))("converges while another member keeps changing its tags (SEED=%i)", (seed) => {
    const mixed = startCluster({ serfCount: 4, seed });
    mixed.cluster.crash(mixed.n);
    const churning = mixed.serfNodes[1] as ClusterNode;
    for (let time = 0; time < 20_000; time += 700) {
      mixed.cluster.at(mixed.cluster.now + time, () => {
        churning.serf.setTags(mixed.cluster.now, new Map([["t", String(time)]]), () => {});
        mixed.cluster.flush(churning);
      });
    }
    mixed.cluster.run(300);
    const since = mixed.cluster.now;
    restartAtNewAddress(mixed);
    expect(timeUntilConverged(mixed, seconds(8))).toBeLessThan(seconds(8));
    mixed.cluster.run(seconds(10));
    for (const node of mixed.serfNodes) {
      expect(serfEventsSince(node, since).at(-1)).toBe(`member-join ${newAddress}`);
    }
  });

  test.for(seeds(10))(
    "in a mixed cluster, gossipd members learn the new address within 600 ms and report it only once (SEED=%i)",
    (seed) => {
      const mixed = startCluster({ serfCount: 3, gossipdCount: 3, seed });
      mixed.cluster.crash(mixed.n);
      mixed.cluster.run(seed * 1_000);
      for (const node of mixed.gossipdNodes) node.events.length = 0;
      const restarted = restartAtNewAddress(mixed);
      mixed.cluster.run(600);
      for (const node of mixed.gossipdNodes)
        expect(recordedAddress(node)).toBe(`alive ${newAddress}`);
      expect(timeUntilConverged(mixed, seconds(6))).toBeLessThan(seconds(6));
      mixed.cluster.run(seconds(15));
      expect(restarted.stopped).toBeUndefined();
      for (const node of mixed.gossipdNodes) {
        const arrivals = node.events.filter(
          (event) =>
            (event.kind === "member-join" || event.kind === "member-update") &&
            event.members.some(
              (member) => member.name === "n" && formatAddress(member.address) === newAddress,
            ),
        );
        expect(arrivals).toHaveLength(1);
        expect(
          node.log.messagesAt("warn").filter((line) => line.includes("Name conflict")),
        ).toEqual([]);
      }
    },
  );

  test.for(seeds(5))(
    "the last event that Serf members emit is a join at the new address, even if a push/pull follows the leave (SEED=%i)",
    (seed) => {
      const mixed = startCluster({ serfCount: 4, seed });
      mixed.cluster.crash(mixed.n);
      mixed.cluster.run(300);
      const since = mixed.cluster.now;
      const restarted = restartAtNewAddress(mixed);
      const releaseLogLine =
        "sending a leave message to members that still list this node's previous address";
      while (!restarted.log.messagesAt("info").includes(releaseLogLine)) mixed.cluster.run(10);
      mixed.cluster.run(500);
      for (const node of mixed.serfNodes) mixed.cluster.join(node, restarted);
      expect(timeUntilConverged(mixed, seconds(6))).toBeLessThan(seconds(6));
      mixed.cluster.run(seconds(10));
      for (const node of mixed.serfNodes) {
        expect(serfEventsSince(node, since).at(-1)).toBe(`member-join ${newAddress}`);
      }
    },
  );

  test("converges on a node's final address after repeated address changes", () => {
    const mixed = startCluster({ serfCount: 4 });
    let node = mixed.n;
    for (const host of [71, 72, 73, 77]) {
      mixed.cluster.crash(node);
      node = mixed.cluster.add("n", { host });
      mixed.cluster.join(node, mixed.serfNodes[host % 4] as ClusterNode);
      mixed.cluster.run(2_000);
    }
    expect(timeUntilConverged(mixed, seconds(15))).toBeLessThan(seconds(15));
    expect(node.stopped).toBeUndefined();
  });

  test("a joining node does not take the name of a live node that other members can still reach", () => {
    const mixed = startCluster({ serfCount: 4 });
    mixed.cluster.link = (from, to) => {
      const hosts = [from, to].map(({ address }) => address.ip[3]);
      return !(hosts.includes(77) && hosts.includes(5));
    };
    const restarted = restartAtNewAddress(mixed);
    mixed.cluster.run(minutes(1));
    expect(restarted.stopped).toBeDefined();
    expect(mixed.n.stopped).toBeUndefined();
    for (const node of mixed.serfNodes) {
      expect(recordedAddress(node)).toBe("alive 10.0.0.5:7946");
      expect(node.memberEvents.filter((event) => event.includes("failed"))).toEqual([]);
    }
  });
});

describe("a node that rejoins", () => {
  test("stops querying once all members have its new address", () => {
    const mixed = startCluster({ serfCount: 1, gossipdCount: 3 });
    mixed.cluster.crash(mixed.n);
    const restarted = restartAtNewAddress(mixed);
    mixed.cluster.run(seconds(20));
    expect(restarted.log.messagesAt("info")).toContain(
      "all members now list this node at its current address",
    );
    const queryCount = mixed.gossipdNodes[0]?.serf.counters.queries;
    mixed.cluster.run(minutes(2));
    expect(mixed.gossipdNodes[0]?.serf.counters.queries).toBe(queryCount);
  });

  test("does not report a name conflict when the cluster encodes the node's IPv4 address differently", () => {
    const cluster = new SerfCluster();
    const [a, , n] = cluster.addJoined(["a", "b", "n"]) as [ClusterNode, ClusterNode, ClusterNode];
    cluster.crash(n);
    const ip = Uint8Array.of(10, 0, 0, 3);
    const tags = new Map([["life", "second"]]);
    const restarted = cluster.add("n", {
      host: 3,
      advertise: { ip: toIpv4MappedIp(ip), port: 7946 },
      tags,
    });
    cluster.join(restarted, a);
    cluster.run(seconds(20));
    expect(restarted.stopped).toBeUndefined();
    expect(a.view.n).toBe("alive");
    expect(a.serf.member("n")?.tags).toEqual(tags);
    const record = [...a.serf.swimMembers()].find(({ name }) => name === "n");
    expect(record?.address.ip).toEqual(ip);
    expect([a, restarted].map(({ serf }) => serf.counters.conflicts)).toEqual([0, 0]);
  });

  test("is accepted everywhere within two gossip intervals after a graceful leave", () => {
    const mixed = startCluster({ serfCount: 3, gossipdCount: 3 });
    mixed.n.serf.leave(mixed.cluster.now, () =>
      mixed.cluster.at(mixed.cluster.now, () => mixed.cluster.crash(mixed.n)),
    );
    mixed.cluster.flush(mixed.n);
    mixed.cluster.run(seconds(5));
    restartAtNewAddress(mixed);
    expect(timeUntilConverged(mixed, 400)).toBeLessThanOrEqual(400);
  });

  test("announces the local node at most once per gossip interval when push/pulls repeatedly list it as left", () => {
    const local = new SerfHarness();
    local.receiveAlive("m1", 1);
    local.run(seconds(30));
    local.takeSent();
    const { ip, port } = peerAddress(50);
    const left = { node: "self", ip, port, meta: noBytes, versions: stockVersions } as const;
    const members = Array.from({ length: 500 }, () => ({
      ...left,
      incarnation: 1,
      state: "left" as const,
    }));
    for (let round = 0; round < 3; round += 1) {
      local.pushPull(remoteState(), false, members);
      local.pushPull(remoteState(), false, members);
      local.run(200);
    }
    const aliveMessages = local
      .takeSent()
      .filter(({ message, to }) => message.kind === "alive" && isSameAddress(to, peerAddress(1)));
    expect(aliveMessages.length).toBeGreaterThan(2);
    expect(aliveMessages.length).toBeLessThan(10);
  });

  test("takes over a name if its previous owner crashes during the name conflict vote", () => {
    const mixed = startCluster({ serfCount: 1, gossipdCount: 4 });
    const restarted = restartAtNewAddress(mixed);
    mixed.cluster.run(250);
    mixed.cluster.crash(mixed.n);
    mixed.cluster.run(seconds(15));
    expect(restarted.stopped).toBeUndefined();
    for (const node of mixed.gossipdNodes)
      expect(recordedAddress(node)).toBe(`alive ${newAddress}`);
  });
});
