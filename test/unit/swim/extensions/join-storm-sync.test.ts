import { describe, expect, test } from "vitest";
import { allGossipExtensions, timingProfiles } from "../../../../src/swim/config.ts";
import type { PushNodeState } from "../../../../src/wire/swim-messages.ts";
import {
  makeAliveMessage,
  memberState,
  noBytes,
  SwimHarness,
} from "../../../support/cluster/swim-host.ts";

const timing = { ...timingProfiles.lan, probeInterval: 1e9, pushPullInterval: 1e9 };

function addMembers(bench: SwimHarness, from: number, count: number): void {
  for (let number = from; number < from + count; number += 1) {
    bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
}

/** Starts a node that has known `count` peers for a long time. */
function startConverged(count: number): SwimHarness {
  const bench = SwimHarness.started({ timing });
  addMembers(bench, 2, count);
  receivePushPull(bench);
  bench.run(100_000);
  bench.takeOutputs();
  return bench;
}

/** Simulates a push/pull from a peer that knows the same members plus `extraNames`. */
function receivePushPull(bench: SwimHarness, extraNames: readonly string[] = []): void {
  const names = Object.keys(bench.view()).filter((name) => name !== "me");
  const members: PushNodeState[] = [...names, ...extraNames].map((name) => memberState(name));
  const local = bench.swim.local;
  const { ip, port } = local.address;
  members.push({ ...memberState("me"), ip, port, incarnation: local.incarnation });
  bench.request({ kind: "push-pull", join: false, members, userState: noBytes });
}

const countDials = (bench: SwimHarness): number => bench.swim.counters.streamsDialled;

describe("after a join storm", () => {
  test("starts an extra push/pull shortly after a join storm and retries up to five times with backoff", () => {
    const bench = startConverged(8);
    const before = countDials(bench);
    addMembers(bench, 20, 5);
    bench.run(499);
    expect(countDials(bench)).toBe(before);
    bench.run(1_001);
    expect(countDials(bench)).toBe(before + 1);
    // No peer responds, so there are five attempts, each after about twice the previous delay.
    bench.run(100_000);
    expect(countDials(bench)).toBe(before + 5);
  });

  test("skips the extra push/pull if an incoming one reveals no differences", () => {
    const bench = startConverged(8);
    const before = countDials(bench);
    addMembers(bench, 20, 5);
    receivePushPull(bench);
    bench.run(100_000);
    expect(countDials(bench)).toBe(before);
  });

  test("postpones the extra push/pull until the backlog is gone if an incoming one reveals no differences before that", () => {
    const bench = startConverged(8);
    const before = countDials(bench);
    addMembers(bench, 20, 100);
    receivePushPull(bench);
    bench.run(1_500);
    expect(bench.swim.queuedBroadcasts).toBeGreaterThan(0);
    expect(countDials(bench)).toBe(before);
    bench.run(100_000);
    expect(countDials(bench)).toBeGreaterThan(before);
  });

  test("still runs the extra push/pull if an incoming one reveals new members", () => {
    const bench = startConverged(8);
    const before = countDials(bench);
    addMembers(bench, 20, 5);
    receivePushPull(bench, ["m30"]);
    bench.run(1_500);
    expect(countDials(bench)).toBe(before + 1);
  });
});

describe("without a join storm", () => {
  test("runs no extra push/pull if only a few members join", () => {
    const bench = startConverged(40);
    const before = countDials(bench);
    addMembers(bench, 60, 5);
    bench.run(100_000);
    expect(countDials(bench)).toBe(before);
  });

  test("runs no extra push/pull after learning a stable cluster through a join", () => {
    const bench = SwimHarness.started({ timing });
    const members = Array.from({ length: 50 }, (_, index) => memberState(`m${index + 2}`));
    bench.request({ kind: "push-pull", join: true, members, userState: noBytes });
    bench.run(100_000);
    expect(countDials(bench)).toBe(0);
  });

  test("runs no extra push/pull if joinStormSync is disabled", () => {
    const bench = SwimHarness.started({
      timing,
      gossipExtensions: { ...allGossipExtensions, joinStormSync: false },
    });
    addMembers(bench, 2, 50);
    bench.run(100_000);
    expect(countDials(bench)).toBe(0);
  });
});

test.for([
  { peers: 4, joins: 2, dials: 0 },
  { peers: 4, joins: 3, dials: 1 },
  { peers: 69, joins: 9, dials: 0 },
  { peers: 69, joins: 10, dials: 1 },
])(
  "runs $dials extra push/pulls when $joins members join $peers peers",
  ({ dials, joins, peers }) => {
    const bench = startConverged(peers);
    const before = countDials(bench);
    addMembers(bench, 100, joins);
    bench.run(1_500);
    expect(countDials(bench) - before).toBe(dials);
  },
);
