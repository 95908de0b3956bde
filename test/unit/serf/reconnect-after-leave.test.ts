import { describe, expect, test } from "vitest";
import { hours, minutes, seconds } from "../../../src/base/units.ts";
import { emptySnapshot, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { sampleSize, seeds } from "../../support/seeds.ts";

function leaveAndExit(cluster, node, kind) {
  node.serf.leave(cluster.now, () => {}, kind);
  cluster.runUntil(() => node.serf.state === "left", 20_000);
  cluster.kill(node);
  cluster.run(5_000);
}

/** Starts a cluster of three, from which `db`, on host 1, leaves and exits. */
function leave(seed, kind, options = {}) {
  const cluster = new SerfCluster({ seed });
  const [db, lb] = cluster.addJoined(["db", "lb", "web"], { requestsReconnect: true, ...options });
  lb.events.length = 0;
  leaveAndExit(cluster, db, kind);
  return { cluster, lb };
}

function isFound(cluster, within = minutes(3), name = "db") {
  const restarted = cluster.add(name, { host: 1 });
  cluster.run(within);
  return restarted.view.lb === "alive";
}

describe.for(seeds(sampleSize(8)))("SEED=%i", (seed) => {
  test("a member without a way back counts as left, and is found soon after a quick restart", () => {
    const { cluster, lb } = leave(seed, "restart", { reconnectInterval: hours(1) });
    expect(lb.view.db).toBe("left");
    expect(isFound(cluster, 5_000)).toBe(true);
    expect(lb.memberEvents).toEqual(["member-leave db", "member-join db"]);
    expect(lb.view.db).toBe("alive");
  });

  test("the request to reconnect survives ten minutes of push/pulls", () => {
    const { cluster } = leave(seed, "restart");
    cluster.run(minutes(10));
    expect(isFound(cluster)).toBe(true);
  });

  test.for([
    ["left permanently", "permanent", {}],
    ["has a way back", "restart", { requestsReconnect: false }],
    ["was away for longer than the reconnect timeout", "restart", { reconnectTimeout: 4_000 }],
  ])("does not reconnect to a member that %s", ([, kind, options]) => {
    expect(isFound(leave(seed, kind, options).cluster)).toBe(false);
  });

  test.for([false, true])(
    "force-leave on the member with the lowest clock ends every search (prune: %s)",
    (prune) => {
      const cluster = new SerfCluster({ seed });
      const names = ["db", "lb", "web1", "web2", "web3"];
      const [db, ...peers] = cluster.addJoined(names, { requestsReconnect: true });
      leaveAndExit(cluster, db, "restart");
      cluster.run(minutes(1));
      const [issuer] = peers.toSorted(
        (a, b) => a.serf.stats().memberTime - b.serf.stats().memberTime,
      );
      issuer.serf.forceLeave(cluster.now, "db", prune, () => {});
      cluster.run(2_000);
      expect(peers.map(({ view }) => view.db)).toEqual(
        peers.map(() => (prune ? undefined : "left")),
      );
      expect(isFound(cluster)).toBe(false);
    },
  );

  test("a snapshot's member that has left and returned is retried after it has been reaped", () => {
    const cluster = new SerfCluster({ seed });
    const options = { reconnectTimeout: seconds(20) };
    const db = cluster.add("db", options);
    const snapshot = { ...emptySnapshot, alive: new Map([["db", db.address]]) };
    const lb = cluster.add("lb", { ...options, snapshot });
    cluster.run(seconds(5));
    leaveAndExit(cluster, db, "restart");
    cluster.join(cluster.add("db", { ...options, host: 1 }), lb);
    cluster.run(seconds(5));
    cluster.isolate(lb);
    cluster.run(minutes(5));
    expect(lb.view).toEqual({ lb: "alive" });
    cluster.heal(lb);
    cluster.run(minutes(1));
    expect(lb.view.db).toBe("alive");
  });

  test("a node with another name that takes over the address is not joined", () => {
    expect(isFound(leave(seed, "restart").cluster, minutes(3), "cache")).toBe(false);
  });

  test.for([
    { peers: ["db"], prune: false },
    { peers: ["db", "web"], prune: true },
  ])("an agent with $peers in its snapshot forgets a retired member (prune: $prune)", (row) => {
    const cluster = new SerfCluster({ seed });
    const peers = cluster.addJoined(row.peers);
    const alive = new Map(peers.map(({ address, name }) => [name, address]));
    const lb = cluster.add("lb", { snapshot: { ...emptySnapshot, alive } });
    cluster.run(seconds(5));
    cluster.kill(peers[0]);
    cluster.run(minutes(1));
    expect(lb.view.db).toBe("failed");
    lb.serf.forceLeave(cluster.now, "db", row.prune, () => {});
    cluster.run(2_000);
    expect(isFound(cluster)).toBe(false);
  });
});
