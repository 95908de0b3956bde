import { describe, expect, test } from "vitest";
import { allGossipExtensions, profiles } from "../../src/swim/config.js";
import type { PushNodeState } from "../../src/wire/swim-messages.js";
import { aliveClaim, memberState, noBytes, SwimBench } from "../support/swim-host.js";

const timing = { ...profiles.lan, probeInterval: 1e9, pushPullInterval: 1e9 };

function arrive(bench: SwimBench, from: number, count: number): void {
  for (let number = from; number < from + count; number += 1) {
    bench.receive("10.0.0.2:7946", aliveClaim(`m${number}`));
  }
}

/** Starts a node that has known `count` peers for a long time. */
function settled(count: number): SwimBench {
  const bench = SwimBench.started({ timing });
  arrive(bench, 2, count);
  exchange(bench);
  bench.run(100_000);
  bench.takeOutputs();
  return bench;
}

/** Simulates a push/pull from a peer that knows the same members plus `extraNames`. */
function exchange(bench: SwimBench, more: readonly string[] = []): void {
  const names = Object.keys(bench.view()).filter((name) => name !== "me");
  const members: PushNodeState[] = [...names, ...more].map((name) => memberState(name));
  const own = bench.swim.local;
  const { ip, port } = own.address;
  members.push({ ...memberState("me"), ip, port, incarnation: own.incarnation });
  bench.request({ kind: "push-pull", join: false, members, userState: noBytes });
}

const begun = (bench: SwimBench): number => bench.swim.counters.streamsDialled;

describe("after a join storm", () => {
  test("starts a push/pull soon and retries up to five times with backoff", () => {
    const bench = settled(8);
    const before = begun(bench);
    arrive(bench, 20, 5);
    bench.run(499);
    expect(begun(bench)).toBe(before);
    bench.run(1_001);
    expect(begun(bench)).toBe(before + 1);
    // No peer responds, so there are five attempts, each after about twice the previous delay.
    bench.run(100_000);
    expect(begun(bench)).toBe(before + 5);
  });

  test("skips the push/pull if an incoming one finds no differences", () => {
    const bench = settled(8);
    const before = begun(bench);
    arrive(bench, 20, 5);
    exchange(bench);
    bench.run(100_000);
    expect(begun(bench)).toBe(before);
  });

  test("still runs the push/pull if an incoming one finds new members", () => {
    const bench = settled(8);
    const before = begun(bench);
    arrive(bench, 20, 5);
    exchange(bench, ["m30"]);
    bench.run(1_500);
    expect(begun(bench)).toBe(before + 1);
  });
});

describe("without a join storm", () => {
  test("runs no extra push/pull if only a few members join", () => {
    const bench = settled(40);
    const before = begun(bench);
    arrive(bench, 60, 5);
    bench.run(100_000);
    expect(begun(bench)).toBe(before);
  });

  test("runs no extra push/pull after learning a stable cluster through a join", () => {
    const bench = SwimBench.started({ timing });
    const members = Array.from({ length: 50 }, (_, index) => memberState(`m${index + 2}`));
    bench.request({ kind: "push-pull", join: true, members, userState: noBytes });
    bench.run(100_000);
    expect(begun(bench)).toBe(0);
  });

  test("runs no extra push/pull if joinStormSync is disabled", () => {
    const bench = SwimBench.started({
      timing,
      gossipExtensions: { ...allGossipExtensions, joinStormSync: false },
    });
    arrive(bench, 2, 50);
    bench.run(100_000);
    expect(begun(bench)).toBe(0);
  });
});
