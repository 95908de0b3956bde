import { describe, expect, test } from "vitest";
import { timingProfiles } from "../../../src/swim/config.ts";
import { computeMinSuspicionTimeout } from "../../../src/swim/scaling.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import {
  type ClusterNode,
  type NodeOptions,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";
import { text } from "../../support/cluster/swim-host.ts";
import { seeds } from "../../support/seeds.ts";

interface ClusterOptions {
  readonly seed: number;
  readonly members: number;
  readonly loss?: number;
  readonly config?: NodeOptions;
}

/** Starts nodes n1, n2, ... and joins them all to n1 at the same time. */
function startCluster({ config, members, ...options }: ClusterOptions) {
  const cluster = new SerfCluster(options);
  const nodes = Array.from({ length: members }, (_, index) => cluster.add(`n${index + 1}`, config));
  const node = (name: string): ClusterNode => {
    const found = cluster.nodes.find((peer) => peer.name === name);
    if (found === undefined) throw new Error(`there is no ${name}`);
    return found;
  };
  for (const peer of nodes.slice(1)) cluster.join(peer, node("n1"));
  return { cluster, node };
}

/** Starts a cluster and waits until it has converged and gossip has drained. */
function startConverged(options: ClusterOptions) {
  const started = startCluster(options);
  expect(started.cluster.runUntil(() => started.cluster.isConverged(), 120_000)).toBe(true);
  started.cluster.run(5_000);
  return started;
}

/**
 * Returns the worst-case time for all members to detect a crash. The node may be probed first in
 * one round and last in the next, that probe may be delayed by other failed probes, and the
 * suspicion may get no confirmations.
 */
function detectionBound(members: number): number {
  const { probeInterval, suspicionMaxTimeoutMult, suspicionMult } = timingProfiles.lan;
  const suspicion =
    computeMinSuspicionTimeout(suspicionMult, members, probeInterval) * suspicionMaxTimeoutMult;
  return 2 * members * probeInterval + 8 * probeInterval + suspicion + 5_000;
}

describe("simulated cluster", () => {
  test.for(seeds(10))("converges after all nodes join one seed (SEED=%i)", (seed) => {
    const { cluster } = startCluster({ seed, members: 20 });
    expect(cluster.runUntil(() => cluster.isConverged(), 5_000)).toBe(true);
  });

  test.for(seeds(5))("converges despite packet loss (SEED=%i)", (seed) => {
    const { cluster } = startCluster({ seed, members: 20, loss: 0.2 });
    expect(cluster.runUntil(() => cluster.isConverged(), 120_000)).toBe(true);
  });

  test.for(seeds(10))("detects a crash within the worst-case bound (SEED=%i)", (seed) => {
    const { cluster, node } = startConverged({ seed, members: 10, loss: 0.02 });
    cluster.crash(node("n7"));
    const isDetected = (): boolean => cluster.countSwimStates("n7").dead === 9;
    expect(cluster.runUntil(isDetected, detectionBound(10))).toBe(true);
    expect(cluster.isConverged()).toBe(true);
  });

  test.for(seeds(10))("reports a graceful leave as left on every node (SEED=%i)", (seed) => {
    const { cluster, node } = startConverged({ seed, members: 10 });
    const leaving = node("n3");
    let isDone = false;
    leaving.serf.leave(cluster.now, () => {
      isDone = true;
    });
    cluster.flush(leaving);
    expect(cluster.runUntil(() => isDone, 8_000)).toBe(true);
    cluster.crash(leaving);
    expect(cluster.countSwimStates("n3")).toEqual({ left: 9 });
    cluster.run(20_000);
    expect(cluster.countSwimStates("n3")).toEqual({ left: 9 });
    for (const { name, memberEvents } of cluster.nodes) {
      expect({ name, failed: memberEvents.includes("member-failed n3") }).toEqual({
        name,
        failed: false,
      });
    }
  });

  test.for(seeds(5))("eventually reaps left and failed members (SEED=%i)", (seed) => {
    const { cluster, node } = startConverged({ seed, members: 8 });
    const leaving = node("n3");
    leaving.serf.leave(cluster.now, () => {});
    cluster.flush(leaving);
    cluster.run(3_000);
    cluster.crash(leaving);
    cluster.crash(node("n4"));
    cluster.run(400_000);
    expect(cluster.countSwimStates("n3")).toEqual({ unknown: 6 });
    expect(cluster.countSwimStates("n4")).toEqual({ unknown: 6 });
    expect(cluster.isConverged()).toBe(true);
  });

  test.for(seeds(10))("raises no false suspicions in a healthy cluster (SEED=%i)", (seed) => {
    const { cluster } = startConverged({ seed, members: 10 });
    cluster.run(60_000);
    for (const { name, serf } of cluster.nodes) {
      const { probesFailed, refutations } = serf.swimCounters;
      const { awareness } = serf.health(cluster.now);
      const symptoms = { probesFailed, refutations, awareness, queued: serf.queuedBroadcasts };
      expect({ name, ...symptoms }).toEqual({
        name,
        probesFailed: 0,
        refutations: 0,
        awareness: 0,
        queued: 0,
      });
    }
  });
});

describe("partial connectivity", () => {
  test.for(seeds(5))(
    "keeps a member alive through indirect pings when one link is down (SEED=%i)",
    (seed) => {
      const { cluster, node } = startConverged({ seed, members: 8 });
      const apart = new Set([node("n1"), node("n2")]);
      cluster.link = (from, to) => !(apart.has(from) && apart.has(to));
      cluster.run(60_000);
      expect(cluster.countSwimStates("n2")).toEqual({ alive: 7 });
      const counts = cluster.nodes.map(({ serf }) => serf.swimCounters);
      expect(counts.some(({ pingsRelayed }) => pingsRelayed > 0)).toBe(true);
      expect(counts.every(({ probesFailed }) => probesFailed === 0)).toBe(true);
    },
  );

  test.for(seeds(5))("refutes suspicions caused by heavy packet loss (SEED=%i)", (seed) => {
    const { cluster } = startConverged({ seed, members: 8 });
    cluster.loss = 0.35;
    cluster.tcp = () => false;
    cluster.run(60_000);
    cluster.loss = 0;
    cluster.tcp = () => true;
    cluster.run(60_000);
    expect(cluster.nodes.some(({ serf }) => serf.swimCounters.refutations > 0)).toBe(true);
    expect(cluster.isConverged()).toBe(true);
  });

  test.for(seeds(5))(
    "restores a suspected member once its outbound traffic recovers (SEED=%i)",
    (seed) => {
      const { cluster, node } = startConverged({ seed, members: 8 });
      const muted = node("n2");
      cluster.link = (from) => from !== muted;
      expect(cluster.runUntil(() => cluster.countSwimStates("n2").suspect === 7, 30_000)).toBe(
        true,
      );
      cluster.link = () => true;
      // This is immediate if the member learns of the suspicion now. If its refutation was lost, it
      // takes a push/pull.
      expect(cluster.runUntil(() => cluster.isConverged(), 90_000)).toBe(true);
      expect(muted.serf.swimCounters.refutations).toBeGreaterThan(0);
    },
  );
});

test.for(seeds(5))("merges both sides after a partition heals (SEED=%i)", (seed) => {
  const { cluster, node } = startConverged({ seed, members: 10 });
  const half = new Set(["n1", "n2", "n3", "n4"].map(node));
  cluster.link = (from, to) => half.has(from) === half.has(to);
  const apart = (): boolean =>
    node("n1").serf.countByState().alive === 4 && node("n9").serf.countByState().alive === 6;
  expect(cluster.runUntil(apart, 120_000)).toBe(true);
  cluster.link = () => true;
  expect(cluster.runUntil(() => cluster.isConverged(), 90_000)).toBe(true);
});

test.for(seeds(5))("accepts a member that restarts after a crash (SEED=%i)", (seed) => {
  const { cluster, node } = startConverged({ seed, members: 6 });
  cluster.crash(node("n4"));
  expect(cluster.runUntil(() => cluster.countSwimStates("n4").dead === 5, 60_000)).toBe(true);
  cluster.join(cluster.add("n4", { host: 4 }), node("n1"));
  expect(cluster.runUntil(() => cluster.isConverged(), 10_000)).toBe(true);
});

test.for(seeds(3))("detects a crash with encryption and compression (SEED=%i)", (seed) => {
  const keyring = new Keyring([text("0123456789abcdef")]);
  const config = { keyring, compression: true };
  const { cluster, node } = startConverged({ seed, members: 8, loss: 0.02, config });
  cluster.crash(node("n5"));
  const isDetected = (): boolean => cluster.countSwimStates("n5").dead === 7;
  expect(cluster.runUntil(isDetected, detectionBound(8))).toBe(true);
});
