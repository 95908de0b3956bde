import { beforeEach, describe, expect, test, vi } from "vitest";
import { formatSnapshotRecord } from "../../../../src/serf/snapshot/snapshot.ts";
import { replaySnapshot } from "../../../../src/serf/snapshot/snapshot-replay.ts";
import { UserEventManager } from "../../../../src/serf/user-events.ts";
import {
  type ClusterNode,
  emptySnapshot,
  SerfCluster,
} from "../../../support/cluster/serf-cluster.ts";
import { remoteState, SerfHarness } from "../../../support/cluster/serf-harness.ts";

/** Sends an event, and runs until only a push/pull can still carry it. */
function send(cluster: SerfCluster, node: ClusterNode, name: string): void {
  node.serf.userEvent(cluster.now, name, new Uint8Array(), false);
  cluster.run(5_000);
}

/** Starts two members on the hosts 1 and 2 that have seen the event `old`. */
function startCluster(seed = 1): { cluster: SerfCluster; a: ClusterNode; b: ClusterNode } {
  const cluster = new SerfCluster({ seed });
  const [a, b] = cluster.addJoined(["a", "b"]);
  send(cluster, a, "old");
  return { cluster, a, b };
}

/** Makes all nodes omit the ages, as Serf does. Returns a function that undoes it. */
function omitAges(): () => void {
  const { slots } = UserEventManager.prototype;
  const spy = vi.spyOn(UserEventManager.prototype, "slots");
  spy.mockImplementation(function (this: UserEventManager) {
    return slots
      .call(this)
      .map(
        (slot) =>
          slot && { ...slot, events: slot.events.map((event) => ({ ...event, age: undefined })) },
      );
  });
  return () => spy.mockRestore();
}

describe.for(["with", "without"])("among peers %s event ages", (ages) => {
  if (ages === "without") beforeEach(omitAges);

  test.for(["seed retry", "join command"])(
    "a %s after a partition delivers the events of both sides",
    (how) => {
      for (let seed = 1; seed <= 5; seed += 1) {
        const { cluster, a, b } = startCluster(seed);
        const island = [cluster.add("c"), cluster.add("d")];
        for (const node of island) {
          if (how === "seed retry") cluster.joinSeeds(node, [a]);
          else cluster.join(node, a);
        }
        cluster.run(5_000);
        cluster.partition([a, b], island);
        send(cluster, a, "left");
        send(cluster, island[0], "right");
        cluster.run(70_000);
        cluster.healPartition();
        if (how === "join command") for (const node of island) cluster.join(node, a);
        cluster.run(90_000);
        for (const node of island) expect(node.userEvents).toEqual(["right", "left"]);
        expect(b.userEvents).toEqual(["old", "left", "right"]);
      }
    },
  );

  describe.for([{ seen: [] }, { seen: ["seen"] }])("after handling $seen", ({ seen }) => {
    test.for(["snapshot", "seed", "join", "peer"])(
      "a node with a snapshot that returns through a %s handles only what it missed",
      (how) => {
        const { cluster, a } = startCluster();
        const first = cluster.add("c", { snapshot: emptySnapshot });
        cluster.join(first, a);
        cluster.run(5_000);
        for (const name of seen) send(cluster, a, name);
        cluster.kill(first);
        send(cluster, a, "missed");
        const second = cluster.add("c", {
          host: 3,
          snapshot: first.snapshot,
          hasSeeds: how === "seed",
        });
        if (how === "seed") cluster.joinSeeds(second, [a]);
        if (how === "join") cluster.join(second, a);
        if (how === "peer") cluster.join(a, second);
        cluster.run(60_000);
        expect([first.userEvents, second.userEvents]).toEqual([seen, ["missed"]]);
      },
    );
  });

  test("a start that reaches no peer does not make the next one skip what the node missed", () => {
    const { cluster, a, b } = startCluster();
    const first = cluster.add("c", { snapshot: emptySnapshot });
    cluster.join(first, a);
    cluster.run(5_000);
    cluster.kill(first);
    send(cluster, a, "missed");
    const second = cluster.add("c", { host: 3, snapshot: first.snapshot, hasSeeds: true });
    cluster.partition([a, b], [second]);
    cluster.run(1_000);
    cluster.kill(second);
    cluster.healPartition();
    const third = cluster.add("c", { host: 3, snapshot: second.snapshot, hasSeeds: true });
    cluster.run(60_000);
    expect([second.userEvents, third.userEvents]).toEqual([[], ["missed"]]);
  });

  test.for([
    { hasSeeds: true, replay: false, withAges: ["missed"], withoutAges: [] },
    { hasSeeds: false, replay: false, withAges: ["missed"], withoutAges: ["old", "missed"] },
    { hasSeeds: true, replay: true, withAges: ["old", "missed"], withoutAges: ["old", "missed"] },
  ])(
    "a node resumes from a snapshot that omits a skipped event (seeds: $hasSeeds, replay: $replay)",
    ({ withAges, withoutAges, ...flags }) => {
      const { cluster, a } = startCluster();
      const first = cluster.add("c", { snapshot: emptySnapshot });
      cluster.join(first, a);
      cluster.run(5_000);
      cluster.kill(first);
      const records = first.records.filter(({ kind }) => kind !== "event-clock");
      const snapshot = replaySnapshot(records.map(formatSnapshotRecord).join(""), false);
      const snapshotWrittenAt = cluster.now;
      cluster.run(1_000);
      send(cluster, a, "missed");
      const second = cluster.add("c", { ...flags, host: 3, snapshot, snapshotWrittenAt });
      cluster.run(60_000);
      expect(second.userEvents).toEqual(ages === "with" ? withAges : withoutAges);

      cluster.kill(second);
      send(cluster, a, "later");
      const third = cluster.add("c", { ...flags, host: 3, snapshot: second.snapshot });
      cluster.run(60_000);
      expect(third.userEvents).toEqual(["later"]);
    },
  );

  test("a snapshot of a node that never joined does not replay the cluster's history", () => {
    const { cluster, a } = startCluster();
    const first = cluster.add("c", { snapshot: emptySnapshot });
    cluster.run(5_000);
    cluster.kill(first);
    const second = cluster.add("c", { host: 3, snapshot: first.snapshot });
    cluster.join(second, a);
    cluster.run(60_000);
    expect(second.userEvents).toEqual([]);
  });

  test.for(["itself", "a new node"])(
    "a restarted node that first joins %s skips old events",
    (first) => {
      const { cluster, a, b } = startCluster();
      cluster.crash(b);
      const node = cluster.add("b", { host: 2 });
      cluster.join(node, first === "itself" ? node : cluster.add("new"));
      cluster.run(100);
      if (first === "itself") cluster.join(a, node);
      else cluster.join(node, a);
      cluster.run(60_000);
      send(cluster, a, "new");
      expect(node.userEvents).toEqual(["new"]);
    },
  );

  test("a member that joins another cluster skips its history, even after a failed replay", () => {
    const { cluster, a } = startCluster();
    const [c, , gone] = cluster.addJoined(["c", "d", "gone"]);
    cluster.kill(gone);
    cluster.join(c, gone, true);
    cluster.run(1_000);
    cluster.join(c, a);
    cluster.run(60_000);
    expect(c.userEvents).toEqual([]);
  });

  test("a seed handles an event that its first peer sent before joining", () => {
    const cluster = new SerfCluster();
    const seed = cluster.add("seed");
    cluster.run(1_000);
    const peer = cluster.add("peer");
    send(cluster, peer, "booted");
    cluster.join(peer, seed);
    cluster.run(5_000);
    expect(seed.userEvents).toEqual(["booted"]);
  });
});

test("delivers an event that was sent between the start and the first join", () => {
  const { cluster, a } = startCluster();
  const node = cluster.add("c");
  cluster.run(100);
  send(cluster, a, "new");
  cluster.join(node, a);
  cluster.run(1_000);
  expect(node.userEvents).toEqual(["new"]);
});

const slot = (ltime: number, age?: number) => ({
  ltime,
  events: [{ name: `e${ltime}`, payload: undefined, age }],
});

test("delivers a skipped event once its age shows that it is recent", () => {
  const local = new SerfHarness();
  local.run(5_000);
  local.pushPull(remoteState({ eventLtime: 3, events: [slot(1), slot(2)] }));
  for (const age of [6_000, 10])
    local.pushPull(remoteState({ eventLtime: 3, events: [slot(1, age), slot(2, 10)] }));
  expect(local.node.userEvents).toEqual(["e2"]);
});

test("delivers the events after the first gossiped one in order, although the buffer has wrapped", () => {
  const local = new SerfHarness();
  local.receiveSerf({
    kind: "user-event",
    ltime: 510,
    name: "e510",
    payload: undefined,
    coalesce: false,
  });
  local.pushPull(
    remoteState({ eventLtime: 513, events: [slot(512), slot(509), slot(510), slot(511)] }),
  );
  expect(local.node.userEvents).toEqual(["e510", "e511", "e512"]);
});
