import { expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";

/** Starts a cluster in which node `a` counts its `onMembersChanged` callbacks. */
function startObservedCluster(names: readonly string[]) {
  const cluster = new SerfCluster();
  let notifications = 0;
  const a = cluster.add("a", {
    isolation: true,
    onMembersChanged: () => {
      notifications += 1;
    },
  });
  const peers = names.map((name) => cluster.add(name));
  for (const node of peers) cluster.join(node, a);
  cluster.run(seconds(5));
  const byName = new Map(peers.map((node, index) => [names[index], node]));
  return {
    cluster,
    a,
    node: (name: string) => byName.get(name) as ClusterNode,
    /** Returns the number of notifications since the last call. */
    takeChangeCount: () => {
      const count = notifications;
      notifications = 0;
      return count;
    },
    /** Runs until `condition` is true and returns the elapsed time. */
    runUntil: (condition: () => boolean): number => {
      const startedAt = cluster.now;
      while (!condition()) {
        if (cluster.now - startedAt > seconds(60))
          throw new Error("timed out waiting for the condition");
        cluster.run(50);
      }
      return cluster.now - startedAt;
    },
  };
}

test("notifies change listeners when a member is suspected and when it fails, before emitting member-failed", () => {
  const { a, cluster, takeChangeCount, node, runUntil } = startObservedCluster(["b", "c", "d"]);
  takeChangeCount();
  cluster.crash(node("c"));
  runUntil(() => a.serf.isSuspected("c"));
  expect(a.view.c).toBe("alive");
  expect(takeChangeCount()).toBe(1);
  runUntil(() => a.view.c === "failed");
  expect(a.serf.isSuspected("c")).toBe(false);
  expect(takeChangeCount()).toBe(1);
  expect(a.memberEvents.some((line) => line.startsWith("member-failed"))).toBe(false);
});

test("notifies when a suspicion is refuted", () => {
  const { a, cluster, takeChangeCount, node, runUntil } = startObservedCluster(["b", "c", "d"]);
  cluster.pause(node("c"));
  runUntil(() => a.serf.isSuspected("c"));
  takeChangeCount();
  cluster.resume(node("c"));
  runUntil(() => !a.serf.isSuspected("c"));
  expect(a.view.c).toBe("alive");
  expect(takeChangeCount()).toBe(1);
});

test("notifies of tag updates, leave intents and leaves without waiting for coalescing", () => {
  const { a, cluster, takeChangeCount, node, runUntil } = startObservedCluster(["b", "c"]);
  takeChangeCount();
  const c = node("c");
  c.serf.setTags(cluster.now, new Map([["state", "draining"]]), () => {});
  cluster.flush(c);
  expect(runUntil(() => a.serf.member("c")?.tags.get("state") === "draining")).toBeLessThan(1_000);
  expect(takeChangeCount()).toBe(1);
  c.serf.leave(cluster.now, () => {});
  cluster.flush(c);
  runUntil(() => a.view.c === "leaving");
  expect(takeChangeCount()).toBe(1);
  runUntil(() => a.view.c === "left");
  expect(takeChangeCount()).toBe(1);
});

test("reports the local node as isolated instead of listing peers as suspect when no packets arrive", () => {
  const { a, cluster, takeChangeCount, runUntil } = startObservedCluster(["b", "c", "d"]);
  expect(a.serf.health(cluster.now)).toEqual({ isolated: false, awareness: 0 });
  takeChangeCount();
  cluster.isolate(a);
  expect(runUntil(() => a.serf.health(cluster.now).isolated)).toBeLessThan(seconds(6));
  expect(["b", "c", "d"].filter((name) => a.serf.isSuspected(name))).toEqual([]);
  expect(takeChangeCount()).toBe(0);
  cluster.heal(a);
  runUntil(() => !a.serf.health(cluster.now).isolated);
});

test("does not report isolation for a node that never had peers", () => {
  const cluster = new SerfCluster();
  const alone = cluster.add("a");
  cluster.run(seconds(60));
  expect(alone.serf.health(cluster.now).isolated).toBe(false);
});
