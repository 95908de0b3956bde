import { describe, expect, test } from "vitest";
import { type Millis, minutes, seconds } from "../../../src/base/units.ts";
import {
  type ClusterNode,
  type ClusterOptions,
  type NodeOptions,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";
import { sampleSeeds } from "../../support/seeds.ts";

const names = ["lb", "web1", "web2", "web3", "web4"];

/** Starts a cluster in which `lb` has been watching the other members for a few seconds. */
function startWatching(options: NodeOptions = {}, network: ClusterOptions = {}) {
  const cluster = new SerfCluster(network);
  const nodes = cluster.addJoined(names, { isolation: true, ...options });
  const [lb, web1] = nodes as [ClusterNode, ClusterNode];
  /** The locally suspected members after each reported change. */
  const changes: string[][] = [];
  lb.serf.watchMembers(cluster.now, names, () => {
    changes.push(names.filter((name) => lb.serf.isLocallySuspected(name)));
  });
  cluster.run(seconds(5));
  const suspectsWithin = (limit: Millis): boolean =>
    cluster.runUntil(() => lb.serf.isLocallySuspected("web1"), limit);
  return { changes, cluster, lb, nodes, suspectsWithin, web1 };
}

describe("direct pings", () => {
  test("suspects an unreachable host after two missed pings without gossiping the suspicion", () => {
    const { changes, cluster, suspectsWithin, web1 } = startWatching();
    cluster.crash(web1);
    expect(suspectsWithin(140)).toBe(false);
    expect(suspectsWithin(120)).toBe(true);
    expect(changes).toEqual([["web1"]]);
    expect(cluster.countSwimStates("web1")).toEqual({ alive: 4 });
  });

  test("clears the suspicion on the first ack", () => {
    const { changes, cluster, suspectsWithin, web1 } = startWatching();
    cluster.pause(web1);
    expect(suspectsWithin(300)).toBe(true);
    cluster.resume(web1);
    cluster.run(5);
    expect(changes).toEqual([["web1"], []]);
  });

  test("tolerates a single lost ping", () => {
    const { changes, cluster, lb, web1 } = startWatching();
    cluster.udp = (from, to) => from !== lb || to !== web1;
    cluster.run(100);
    cluster.udp = () => true;
    cluster.run(seconds(1));
    expect(changes).toEqual([]);
  });

  test("adapts the timeout to a slow network", () => {
    const { changes, cluster, suspectsWithin, web1 } = startWatching({}, { jitter: 200 });
    cluster.run(seconds(30));
    // The timeout is an estimate, so about one seed in six has a false suspicion among 1,400 pings.
    expect(changes.flat().length).toBeLessThanOrEqual(1);
    cluster.crash(web1);
    expect(suspectsWithin(seconds(1))).toBe(true);
  });

  test.for([0, 1, 2, 50, 99])(
    "raises no suspicion after the watcher is paused %i ms into a tick",
    (offset) => {
      const { changes, cluster, lb } = startWatching();
      cluster.run(offset);
      cluster.pause(lb);
      cluster.run(700);
      cluster.resume(lb);
      cluster.run(seconds(1));
      expect(changes).toEqual([]);
    },
  );

  test("raises no suspicion after all processes are paused together", () => {
    const { changes, cluster, lb, nodes, web1 } = startWatching();
    // The watcher stops just before it would count the second miss, and resumes first.
    cluster.pause(web1);
    cluster.run(140);
    cluster.pause(lb);
    cluster.run(500);
    for (const node of nodes) {
      cluster.resume(node);
      cluster.run(10);
    }
    expect(changes).toEqual([]);
  });

  test("raises no suspicion while the watcher is isolated", () => {
    const { changes, cluster, lb } = startWatching();
    cluster.run(50);
    cluster.isolate(lb);
    cluster.run(seconds(10));
    expect(changes).toEqual([]);
  });

  test("does not suspect a member that has never acked a direct ping", () => {
    const { cluster, lb } = startWatching();
    const blocked = cluster.add("blocked");
    cluster.udp = (from, to) => from !== lb || to !== blocked;
    cluster.join(blocked, lb);
    lb.serf.watchMembers(cluster.now, [...names, "blocked"], () => {});
    expect(cluster.runUntil(() => lb.serf.isLocallySuspected("blocked"), seconds(10))).toBe(false);
  });

  test("stops pinging members that have failed or are no longer watched", () => {
    const { cluster, lb, web1 } = startWatching();
    cluster.kill(web1);
    lb.serf.watchMembers(cluster.now, ["web1"], () => {});
    cluster.run(seconds(40));
    expect(lb.serf.isLocallySuspected("web1")).toBe(false);
    lb.sent.length = 0;
    cluster.run(seconds(10));
    // One probe and about one ack per second remain.
    expect(lb.sent.length).toBeLessThan(30);
    expect(lb.serf.resourceCounts().pendingAcks).toBeLessThanOrEqual(1);
  });

  test("sends no pings if server pings are disabled", () => {
    const { cluster, suspectsWithin, web1 } = startWatching({ watchPings: false });
    cluster.crash(web1);
    expect(suspectsWithin(seconds(3))).toBe(false);
  });
});

describe("connections to watched members", () => {
  test.for([true, false])(
    "suspects a killed process after two round trips (pings: %s)",
    (watchPings) => {
      const { cluster, suspectsWithin, web1 } = startWatching({ watchPings });
      cluster.run(minutes(3));
      cluster.kill(web1);
      expect(suspectsWithin(10)).toBe(true);
    },
  );

  test.for([true, false])(
    "clears the suspicion of a process that restarts (pings: %s)",
    (watchPings) => {
      const { changes, cluster, lb, web1 } = startWatching({ watchPings });
      cluster.kill(web1);
      cluster.run(100);
      const restarted = cluster.add("web1", { host: 2 });
      cluster.join(restarted, lb);
      cluster.run(seconds(3));
      expect(changes).toEqual([["web1"], []]);
      cluster.kill(restarted);
      cluster.run(10);
      expect(changes.at(-1)).toEqual(["web1"]);
    },
  );

  test.for([{ watchConnections: false, neighbourConnections: false }, { refusals: false }])(
    "opens no connection with the options %o",
    (options) => {
      const { cluster, suspectsWithin, web1 } = startWatching(options);
      cluster.kill(web1);
      expect(suspectsWithin(50)).toBe(false);
    },
  );
});

describe("connections to ring neighbours", () => {
  const tenNames = Array.from({ length: 10 }, (_, index) => `n${index}`);

  function killOne(seed: number, options: NodeOptions = {}) {
    const cluster = new SerfCluster({ seed });
    const nodes = cluster.addJoined(tenNames, { coalescePeriod: 0, ...options });
    cluster.run(seconds(10 + seed));
    const victim = nodes[seed] as ClusterNode;
    cluster.kill(victim);
    const isFailedWithin = (limit: Millis): boolean =>
      cluster.runUntil(() => cluster.countSwimStates(victim.name).dead === 9, limit);
    return { cluster, isFailedWithin, victim };
  }

  test.for(sampleSeeds([1, 2, 3]))(
    "reports a killed process to all members within 800 ms (SEED=%i)",
    (seed) => {
      expect(killOne(seed).isFailedWithin(800)).toBe(true);
      expect(killOne(seed, { neighbourConnections: false }).isFailedWithin(800)).toBe(false);
    },
  );

  test.for([50, 300, 450, 495])(
    "does not report a failure if the process restarts after %i ms, even without a seed",
    (downtime) => {
      const { cluster, victim } = killOne(1);
      cluster.run(downtime);
      cluster.add(victim.name, { host: 2 });
      cluster.run(seconds(30));
      expect(cluster.isConverged()).toBe(true);
      for (const { memberEvents, swimLog } of cluster.nodes) {
        expect(memberEvents.filter((event) => event.startsWith("member-failed"))).toEqual([]);
        expect(swimLog.messagesAt("warn").filter((line) => line.includes("misconfigured"))).toEqual(
          [],
        );
      }
    },
  );

  test("does not probe a member that leaves gracefully", () => {
    const cluster = new SerfCluster();
    const [leaver] = cluster.addJoined(tenNames) as [ClusterNode];
    leaver.serf.leave(cluster.now, () => cluster.at(cluster.now, () => cluster.kill(leaver)));
    cluster.run(seconds(10));
    expect(cluster.nodes.map(({ serf }) => serf.swimCounters.refusalsSeen)).toEqual(
      new Array(9).fill(0),
    );
  });

  test("keeps three connections per member in a stable cluster", () => {
    const cluster = new SerfCluster();
    const nodes = cluster.addJoined(tenNames);
    cluster.run(seconds(20));
    const isMinimal = () => nodes.every(({ serf }) => serf.resourceCounts().openStreams === 6);
    expect(cluster.runUntil(isMinimal, seconds(5))).toBe(true);
  });
});
