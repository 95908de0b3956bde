import { describe, expect, test } from "vitest";
import { type NodeOptions, SerfCluster } from "../../support/cluster/serf-cluster.ts";

const roundTrip = 600;

function startSites(seed = 1, options: NodeOptions = {}) {
  const cluster = new SerfCluster({ seed });
  const [a, b, c, far] = cluster.addJoined(["a", "b", "c", "far"], options);
  const near = [a, b, c];
  cluster.separate(near, [far], roundTrip);
  cluster.run(15_000);
  return { a, cluster, far, near };
}

describe("a member that is 600 ms away", () => {
  test("is measured while it is watched, and keeps that time when it fails", () => {
    const { a, cluster, far } = startSites(1, { watchPings: true });
    expect(a.serf.getWatchRtt("far")).toBeUndefined();
    a.serf.watchMembers(cluster.now, ["a", "b", "far"], () => {});
    cluster.run(1_000);
    expect(a.serf.getWatchRtt("a")).toBe(0);
    expect(a.serf.getWatchRtt("b")).toBeCloseTo(2);
    cluster.crash(far);
    expect(cluster.runUntil(() => a.view.far === "failed", 60_000)).toBe(true);
    a.serf.watchMembers(cluster.now, ["b"], () => {});
    cluster.run(1_000);
    expect(a.serf.getWatchRtt("far")).toBeCloseTo(roundTrip + 2);
  });

  test.for([1, 2, 3, 4, 5])("keeps its name when a duplicate joins (seed %i)", (seed) => {
    const { a, cluster, far, near } = startSites(seed);
    const duplicate = cluster.add("far");
    cluster.separate([duplicate], [far], roundTrip);
    cluster.join(duplicate, a);
    const hasMoved = () => near.some(({ serf }) => serf.member("far")?.address.ip.at(-1) !== 4);
    expect(cluster.runUntil(hasMoved, 30_000)).toBe(false);
    expect(far.stopped).toBeUndefined();
    expect(duplicate.stopped).toContain("already in use");
  });

  test("is accepted at a new address after a restart", () => {
    const { a, cluster, far, near } = startSites();
    cluster.crash(far);
    const restarted = cluster.add("far");
    cluster.separate(near, [restarted], roundTrip);
    cluster.join(restarted, a);
    cluster.run(4_000);
    expect(near.map(({ serf }) => serf.member("far")?.address.ip.at(-1))).toEqual([5, 5, 5]);
  });

  test("is found by the early reconnect when it restarts without seeds", () => {
    const options = { refusals: true, neighbourConnections: true, reconnectInterval: 600_000 };
    const { a, cluster, far, near } = startSites(1, options);
    cluster.kill(far);
    cluster.run(5_000);
    expect(a.serf.hasCrashed("far")).toBe(true);
    cluster.separate(near, [cluster.add("far", { ...options, host: 4 })], roundTrip);
    expect(cluster.runUntil(() => a.view.far === "alive", 10_000)).toBe(true);
  });
});
