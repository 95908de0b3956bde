import { expect, test } from "vitest";
import { seconds } from "../../src/base/units.js";
import { type ClusterNode, SerfCluster } from "../support/serf-cluster.js";

/** Starts a cluster in which node `a` counts its `onMembersChanged` callbacks. */
function watched(names: readonly string[]) {
  const cluster = new SerfCluster();
  let noted = 0;
  const a = cluster.add("a", {
    isolation: true,
    onMembersChanged: () => {
      noted += 1;
    },
  });
  const others = names.map((name) => cluster.add(name));
  for (const node of others) cluster.join(node, a);
  cluster.run(seconds(5));
  const byName = new Map(others.map((node, index) => [names[index], node]));
  return {
    cluster,
    a,
    node: (name: string) => byName.get(name) as ClusterNode,
    /** Returns the number of notifications since the last call. */
    news: () => {
      const count = noted;
      noted = 0;
      return count;
    },
    /** Runs until `condition` is true and returns the elapsed time. */
    until: (is: () => boolean): number => {
      const begun = cluster.now;
      while (!is()) {
        if (cluster.now - begun > seconds(60)) throw new Error("waited in vain");
        cluster.run(50);
      }
      return cluster.now - begun;
    },
  };
}

test("notifies of a suspicion and of the failure before the member-failed event is emitted", () => {
  const { a, cluster, news, node, until } = watched(["b", "c", "d"]);
  news();
  cluster.crash(node("c"));
  until(() => a.serf.isSuspected("c"));
  expect(a.view.c).toBe("alive");
  expect(news()).toBe(1);
  until(() => a.view.c === "failed");
  expect(a.serf.isSuspected("c")).toBe(false);
  expect(news()).toBe(1);
  expect(a.told.some((line) => line.startsWith("member-failed"))).toBe(false);
});

test("notifies when a suspicion is refuted", () => {
  const { a, cluster, news, node, until } = watched(["b", "c", "d"]);
  cluster.pause(node("c"));
  until(() => a.serf.isSuspected("c"));
  news();
  cluster.resume(node("c"));
  until(() => !a.serf.isSuspected("c"));
  expect(a.view.c).toBe("alive");
  expect(news()).toBe(1);
});

test("notifies of tag updates, leave intents and leaves without waiting for coalescing", () => {
  const { a, cluster, news, node, until } = watched(["b", "c"]);
  news();
  const c = node("c");
  c.serf.setTags(cluster.now, new Map([["state", "draining"]]), () => {});
  cluster.settle(c);
  expect(until(() => a.serf.member("c")?.tags.get("state") === "draining")).toBeLessThan(1_000);
  expect(news()).toBe(1);
  c.serf.leave(cluster.now, () => {});
  cluster.settle(c);
  until(() => a.view.c === "leaving");
  expect(news()).toBe(1);
  until(() => a.view.c === "left");
  expect(news()).toBe(1);
});

test("reports isolation and exposes no suspicions when no packets arrive", () => {
  const { a, cluster, news, until } = watched(["b", "c", "d"]);
  expect(a.serf.health(cluster.now)).toEqual({ isolated: false, awareness: 0 });
  news();
  cluster.silence(a);
  expect(until(() => a.serf.health(cluster.now).isolated)).toBeLessThan(seconds(6));
  expect(["b", "c", "d"].filter((name) => a.serf.isSuspected(name))).toEqual([]);
  expect(news()).toBe(0);
  cluster.heal(a);
  until(() => !a.serf.health(cluster.now).isolated);
});

test("does not report isolation for a node that never had peers", () => {
  const cluster = new SerfCluster();
  const alone = cluster.add("a");
  cluster.run(seconds(60));
  expect(alone.serf.health(cluster.now).isolated).toBe(false);
});
