import { describe, expect, test } from "vitest";
import { SeededRandom } from "../../../src/base/random.ts";
import { minutes, seconds } from "../../../src/base/units.ts";
import { startRejoin } from "../../../src/serf/rejoin.ts";
import type { SnapshotState } from "../../../src/serf/snapshot/snapshot.ts";
import {
  type ClusterNode,
  emptySnapshot,
  SerfCluster,
} from "../../support/cluster/serf-cluster.ts";
import { createTestSerfContext, runTimers } from "../../support/cluster/serf-context.ts";
import { peerAddress } from "../../support/cluster/serf-harness.ts";
import { createSerfPeer } from "../../support/members.ts";
import { RecordedLog } from "../../support/recorded-log.ts";

const address = (host: number) => ({ ip: Uint8Array.of(10, 0, 0, host), port: 7946 });

function snapshotWith(hosts: Readonly<Record<string, number>>): SnapshotState {
  const alive = new Map(Object.entries(hosts).map(([name, host]) => [name, address(host)]));
  return { ...emptySnapshot, alive };
}

/** Adds hosts that run no agent and so refuse connections immediately. */
function addEmptyHosts(cluster: SerfCluster, ...hosts: readonly number[]): void {
  for (const host of hosts) cluster.kill(cluster.add("gone", { host }));
}

/** Returns the names of the members that the node tried to rejoin, in order. */
function rejoinAttempts({ log }: ClusterNode, level: "info" | "debug" = "info"): string[] {
  return log
    .messagesAt(level)
    .map((line) => /^Attempting re-join to previously known node: (.*): /.exec(line)?.[1])
    .filter((name) => name !== undefined);
}

test("rejoins from a snapshot immediately and broadcasts no join intent", () => {
  const cluster = new SerfCluster();
  const [, , third] = cluster.addJoined(["a", "b", "c"], { snapshot: emptySnapshot });
  if (third === undefined) throw new Error("expected three nodes");
  cluster.run(seconds(10));
  cluster.crash(third);
  cluster.run(minutes(1));
  const restarted = cluster.add("c", { host: 3, snapshot: third.snapshot });
  cluster.run(seconds(1));
  expect(restarted.view).toEqual({ a: "alive", b: "alive", c: "alive" });
  expect(restarted.serf.stats()).toMatchObject({ intentQueue: 0 });
  expect(rejoinAttempts(restarted)).toHaveLength(1);
  expect(restarted.log.messagesAt("info").at(-1)).toMatch(
    /^Re-joined to previously known node: [ab]: 10/,
  );
});

test("tries snapshot members in random order until one responds", () => {
  const orders = [1, 2, 3, 4, 5, 6].map((seed) => {
    const cluster = new SerfCluster({ seed });
    cluster.add("up", { host: 7 });
    addEmptyHosts(cluster, 4, 5, 6);
    const node = cluster.add("self", {
      host: 1,
      snapshot: snapshotWith({ d: 4, up: 7, e: 5, f: 6 }),
    });
    cluster.run(seconds(5));
    const names = rejoinAttempts(node);
    expect(names.at(-1)).toBe("up");
    expect(new Set(names).size).toBe(names.length);
    return names.join();
  });
  expect(new Set(orders).size).toBeGreaterThan(2);
});

test("skips the local name and the local address in the snapshot", () => {
  const cluster = new SerfCluster();
  const node = cluster.add("self", { host: 1, snapshot: snapshotWith({ self: 9, "old name": 1 }) });
  cluster.run(minutes(5));
  expect([...rejoinAttempts(node), ...rejoinAttempts(node, "debug")]).toEqual([]);
});

test("retries all snapshot members every reconnect interval while the node has no peers", () => {
  const cluster = new SerfCluster();
  addEmptyHosts(cluster, 8, 9);
  const node = cluster.add("self", { host: 1, snapshot: snapshotWith({ x: 8, y: 9 }) });
  cluster.run(seconds(1));
  expect(rejoinAttempts(node)).toHaveLength(2);
  expect(node.log.messagesAt("warn")).toEqual(["Failed to re-join any previously known node"]);
  cluster.run(minutes(3));
  expect(rejoinAttempts(node, "debug")).toHaveLength(12);
  expect(node.log.messagesAt("warn")).toHaveLength(1);
  cluster.add("y", { host: 9 });
  cluster.run(seconds(40));
  expect(node.view).toEqual({ self: "alive", y: "alive" });
});

test("rejoins a snapshot member after both sides have reaped each other", () => {
  const cluster = new SerfCluster();
  const snapshot = snapshotWith({ b: 2 });
  const node = cluster.add("a", { host: 1, snapshot, reconnectTimeout: minutes(2) });
  const peer = cluster.add("b", { host: 2, reconnectTimeout: minutes(2) });
  cluster.run(minutes(1));
  expect(node.view).toEqual({ a: "alive", b: "alive" });
  cluster.partition([node], [peer]);
  cluster.run(minutes(10));
  expect([node.view, peer.view]).toEqual([{ a: "alive" }, { b: "alive" }]);
  cluster.healPartition();
  cluster.run(minutes(1));
  expect(node.view).toEqual({ a: "alive", b: "alive" });
});

test("stops retrying missing snapshot members after the reconnect timeout", () => {
  const cluster = new SerfCluster();
  const snapshot = snapshotWith({ b: 2, gone: 9 });
  cluster.add("b", { host: 2 });
  const node = cluster.add("a", { host: 1, snapshot, reconnectTimeout: minutes(10) });
  cluster.run(minutes(10));
  const first =
    rejoinAttempts(node).length +
    rejoinAttempts(node, "debug").filter((name) => name === "gone").length;
  expect(first).toBeGreaterThan(3);
  expect(rejoinAttempts(node, "debug")).not.toContain("b");
  cluster.run(minutes(30));
  const second =
    rejoinAttempts(node).length +
    rejoinAttempts(node, "debug").filter((name) => name === "gone").length;
  expect(second - first).toBeLessThanOrEqual(1);
});

test("heals a partition that began while all nodes were down, using their snapshots", () => {
  // With most seeds, packets in flight at the crash would reveal the other side to a restarted
  // node.
  const cluster = new SerfCluster({ seed: 8 });
  const names = ["a", "b", "c", "d"];
  const before = cluster.addJoined(names, { snapshot: emptySnapshot });
  cluster.run(seconds(10));
  for (const node of before) cluster.crash(node);
  const after = before.map(({ serf, snapshot }, index) =>
    cluster.add(serf.local.name, { host: index + 1, snapshot }),
  );
  cluster.partition(after.slice(0, 2), after.slice(2));
  cluster.run(minutes(10));
  expect(after[0]?.view).toEqual({ a: "alive", b: "alive" });
  cluster.healPartition();
  cluster.run(minutes(3));
  const all = Object.fromEntries(names.map((name) => [name, "alive"]));
  expect(after.map(({ view }) => view)).toEqual([all, all, all, all]);
});

test("stops rejoining after a leave", () => {
  const cluster = new SerfCluster();
  const node = cluster.add("self", { host: 1, snapshot: snapshotWith({ x: 8 }) });
  cluster.run(seconds(1));
  node.serf.leave(cluster.now, () => {});
  cluster.flush(node);
  cluster.run(minutes(5));
  expect(rejoinAttempts(node, "debug")).toEqual([]);
});

describe("former peers that are missing from the cluster", () => {
  /** Starts a node at 1,000 ms that has rejoined `activeCount` members, but not the former peer "lost". */
  function start({ activeCount = 2, chance = 0.5, contacted = 0 }) {
    const attempts: number[] = [];
    const alive = new Map([
      ["self", peerAddress(7)],
      ["twin", peerAddress(1)],
      ["back", peerAddress(2)],
      ["lost", peerAddress(3)],
    ]);
    const log = new RecordedLog();
    const ctx = createTestSerfContext({
      log,
      config: { snapshot: { ...emptySnapshot, alive }, reconnectTimeout: seconds(60) },
      random: { next: () => chance },
      membership: {
        activeCount,
        hasAlivePeers: () => true,
        get: (name) => (name === "back" ? createSerfPeer(name) : undefined),
      },
      swim: {
        rejoin: (now, { name }, done) => {
          expect(name).toBe("lost");
          attempts.push(now);
          done({ contacted, failures: [] });
        },
      },
    });
    startRejoin(ctx, 1_000);
    return { attempts, ctx, log };
  }

  test.for([
    { activeCount: 2, chance: 0.5, contacted: 0, times: [31_000, 61_000] },
    { activeCount: 2, chance: 0.5, contacted: 1, times: [31_000, 61_000] },
    { activeCount: 2, chance: 0.51, contacted: 0, times: [] },
  ])(
    "are tried at $times ms for a random draw of $chance among $activeCount members",
    ({ times, ...options }) => {
      const { attempts, ctx, log } = start(options);
      runTimers(ctx, minutes(5));
      expect(attempts).toEqual(times);
      expect(log.messagesAt("info")).toHaveLength(2 * options.contacted);
      expect([ctx.localState.isSeekingCluster, log.messagesAt("warn")]).toEqual([true, []]);
    },
  );

  test("are no longer tried after a leave", () => {
    const { attempts, ctx } = start({});
    ctx.localState.state = "left";
    runTimers(ctx, minutes(5));
    expect([attempts, ctx.timers.length]).toEqual([[], 0]);
  });
});

test("eventually tries every former peer that is missing from the cluster", () => {
  const tried = new Set<string>();
  const ctx = createTestSerfContext({
    config: { snapshot: snapshotWith({ x: 7, y: 8, z: 9 }) },
    random: new SeededRandom(1),
    membership: { activeCount: 2, hasAlivePeers: () => true, get: () => undefined },
    swim: {
      rejoin: (_now, { name }, done) => {
        tried.add(name);
        done({ contacted: 0, failures: [] });
      },
    },
  });
  startRejoin(ctx, 0);
  runTimers(ctx, minutes(10));
  expect([...tried].sort()).toEqual(["x", "y", "z"]);
});
