import { describe, expect, test } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import {
  allGossipExtensions,
  noGossipExtensions,
  timingProfiles,
} from "../../../src/swim/config.ts";
import { deliver, startIdleNode, startQuietNode } from "../../support/cluster/swim-fixtures.ts";
import {
  makeAliveMessage,
  memberState,
  noBytes,
  type SentPacket,
  SwimHarness,
} from "../../support/cluster/swim-host.ts";

/** Disables probes and push/pull, so that all packets are gossip. */
const timing = { ...timingProfiles.lan, probeInterval: 1e9, pushPullInterval: 1e9 };

/** Disables eager gossip, so that broadcasts are sent only on ticks. */
const tickOnly = { ...allGossipExtensions, eagerGossip: false };

function collectGossip(bench: SwimHarness, time: number): SentPacket[] {
  bench.takePackets();
  bench.run(time);
  return bench.takePackets();
}

function addMembers(bench: SwimHarness, count: number): void {
  for (let number = 2; number < 2 + count; number += 1) {
    bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
}

/** Runs until the broadcast queue is empty. */
function drainBroadcasts(bench: SwimHarness): void {
  while (bench.swim.queuedBroadcasts > 0) bench.run(200);
}

describe("gossip ticks", () => {
  test("gossips to three members per tick, five times a second", () => {
    const bench = SwimHarness.started({ timing, gossipExtensions: tickOnly });
    addMembers(bench, 150);
    const packets = collectGossip(bench, 200);
    expect(new Set(packets.map(({ to }) => to)).size).toBe(3);
    expect(packets.map(({ to }) => to)).not.toContain("10.0.0.1:7946");
    expect(collectGossip(bench, 1_000)).toHaveLength(15);
  });

  test("stops gossiping once each update reaches the retransmit limit", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    const packets = collectGossip(bench, 10_000);
    expect(packets).toHaveLength(4);
    for (const { messages } of packets) {
      expect(messages.map((message) => "node" in message && message.node)).toEqual(["m2", "me"]);
    }
  });

  test("gossips to a dead member for 30 s after its death, but never to a member that left", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"), makeAliveMessage("m3"));
    bench.receive("10.0.0.2:7946", { kind: "dead", node: "m2", incarnation: 1, from: "m3" });
    bench.receive("10.0.0.3:7946", { kind: "dead", node: "m3", incarnation: 1, from: "m3" });
    expect(bench.view()).toMatchObject({ m2: "dead 1", m3: "left 1" });
    const packets = collectGossip(bench, 29_000);
    expect(new Set(packets.map(({ to }) => to))).toEqual(new Set(["10.0.0.2:7946"]));
    bench.run(2_000);
    bench.receive("10.0.0.4:7946", makeAliveMessage("m4"));
    const later = collectGossip(bench, 1_000);
    expect(new Set(later.map(({ to }) => to))).toEqual(new Set(["10.0.0.4:7946"]));
  });

  test("gossips to suspect members", () => {
    const bench = SwimHarness.started({ timing, gossipExtensions: tickOnly });
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    bench.receive("10.0.0.2:7946", { kind: "suspect", node: "m2", incarnation: 1, from: "x" });
    expect(collectGossip(bench, 200)).toMatchObject([{ to: "10.0.0.2:7946" }]);
  });

  test("sends nothing when the queue is empty", () => {
    const bench = SwimHarness.started({ timing });
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    drainBroadcasts(bench);
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    expect(collectGossip(bench, 10_000)).toEqual([]);
  });
});

test("forwards an address in its original encoding", () => {
  const bench = SwimHarness.started({ timing });
  const ip = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 10, 0, 0, 2);
  bench.receive("10.0.0.2:7946", makeAliveMessage("m2", { ip }));
  const { messages } = bench.runUntilSent("alive");
  expect(messages).toContainEqual(makeAliveMessage("m2", { ip }));
  const { reply } = bench.request({
    kind: "push-pull",
    join: false,
    members: [],
    userState: noBytes,
  });
  expect(reply).toMatchObject({
    members: expect.arrayContaining([memberState("m2", { ip })]),
  });
});

test.for(Object.entries(timingProfiles))(
  "uses the gossip interval and fanout of the %s profile",
  ([, profile]) => {
    const { gossipInterval, gossipNodes } = profile;
    const bench = SwimHarness.started({ timing: { ...timing, gossipInterval, gossipNodes } });
    addMembers(bench, 150);
    bench.run(gossipInterval);
    expect(collectGossip(bench, 5 * gossipInterval)).toHaveLength(5 * gossipNodes);
  },
);

/** Runs `count` ticks and returns the set of target addresses for each. */
function collectTickTargets(bench: SwimHarness, count: number): Set<string>[] {
  return Array.from(
    { length: count },
    () => new Set(collectGossip(bench, 200).map(({ to }) => to)),
  );
}

/** Starts a node that knows `count` members at distinct addresses and has an empty queue. */
function startConverged(count: number, seed = 1): SwimHarness {
  const bench = SwimHarness.started(
    { timing, gossipExtensions: { ...allGossipExtensions, joinStormSync: false } },
    seed,
  );
  for (let number = 2; number < 2 + count; number += 1) {
    bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  }
  drainBroadcasts(bench);
  bench.run(2_000);
  return bench;
}

describe("eager gossip", () => {
  const update = { kind: "suspect", node: "m9", incarnation: 1, from: "m2" } as const;

  test("sends a new update to three members immediately, within the usual retransmit limit", () => {
    const bench = startConverged(50);
    bench.receive("10.0.0.2:7946", update);
    expect(collectGossip(bench, 0)).toHaveLength(3);
    const later = collectGossip(bench, 5_000);
    expect(later).toHaveLength(8 - 3);
  });

  test("falls back to periodic gossip when updates exceed the eager gossip rate limit", () => {
    const bench = startConverged(50);
    bench.takePackets();
    for (let number = 2; number < 42; number += 1) {
      bench.receive("10.0.0.2:7946", { ...update, node: `m${number}` });
      bench.run(1);
    }
    bench.run(960);
    const packets = bench.takePackets();
    // A burst of nine plus fifteen per second. The last tick's three packets are sent regardless.
    expect(packets.length).toBeGreaterThanOrEqual(15);
    expect(packets.length).toBeLessThanOrEqual(9 + 15 + 3);
  });

  test("gossips to the two nearest ring neighbours first and to the next two on the following tick", () => {
    const targets = Array.from({ length: 20 }, (_, index) => {
      const bench = startConverged(50, index + 1);
      bench.takePackets();
      bench.receive("10.0.0.2:7946", update);
      const first = new Set(collectGossip(bench, 0).map(({ to }) => to));
      const [second = new Set<string>()] = collectTickTargets(bench, 1);
      return { first, second };
    });
    const common = (sets: Set<string>[]): string[] =>
      [...(sets[0] ?? [])].filter((to) => sets.every((set) => set.has(to)));
    const nearest = common(targets.map(({ first }) => first));
    const next = common(targets.map(({ second }) => second));
    expect(nearest).toHaveLength(2);
    expect(next).toHaveLength(2);
    expect(new Set([...nearest, ...next]).size).toBe(4);
  });
});

test.for([
  { waiting: 3, packets: 3 },
  { waiting: 8, packets: 8 },
  { waiting: 100, packets: 12 },
])(
  "gossips to $packets members per tick when the delegate has $waiting packets queued",
  ({ packets, waiting }) => {
    const bench = SwimHarness.started({
      timing: { ...timing, gossipInterval: 200, gossipNodes: 3 },
      gossipExtensions: tickOnly,
    });
    addMembers(bench, 30);
    bench.run(10_000);
    bench.delegate.queued.push(...Array.from({ length: waiting }, () => new Uint8Array(1_350)));
    bench.swim.notifyBroadcast();
    expect(collectGossip(bench, 200)).toHaveLength(packets);
  },
);

test("discards the queued dead message about the last peer instead of gossiping it after reconnecting", () => {
  const bench = SwimHarness.started({ timing });
  bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
  bench.receive("10.0.0.2:7946", { kind: "dead", node: "m2", incarnation: 1, from: "m3" });
  const kinds = collectGossip(bench, 5_000).flatMap(({ messages }) =>
    messages.map(({ kind }) => kind),
  );
  expect(new Set(kinds)).toEqual(new Set(["dead"]));
  expect(bench.swim.queuedBroadcasts).toBe(0);
});

test("sends a member that timed out its dead message five times in the following second", () => {
  const node = SwimHarness.started({ timing: { ...timingProfiles.lan, pushPullInterval: 1e9 } });
  for (let number = 2; number < 200; number += 1)
    node.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
  for (const from of ["m3", "m4", "m5"])
    node.receive("10.0.0.3:7946", { kind: "suspect", node: "m2", incarnation: 1, from });
  while (node.swim.members.get("m2")?.state !== "dead") node.run(100);
  node.takePackets();
  node.run(1_000);
  const notices = node
    .takePackets()
    .filter(({ messages: [first], to }) => to === "10.0.0.2:7946" && first?.kind === "dead");
  expect(notices).toHaveLength(5);
});

describe("gossip scheduling", () => {
  const eager = { gossipExtensions: { ...noGossipExtensions, eagerGossip: true } };
  const update = (node: SwimHarness, incarnation: number): void =>
    deliver(node, makeAliveMessage("m2", { incarnation }));

  test("sends a burst of three ticks eagerly, then waits for the tick", () => {
    const node = startIdleNode(20, eager);
    node.run(seconds(1));
    const packets = [2, 3, 4, 5].map((incarnation) => {
      update(node, incarnation);
      return collectGossip(node, 0).length;
    });
    expect(packets).toEqual([3, 3, 3, 0]);
  });

  test("spreads the first tick of nodes that start together over the gossip interval", () => {
    const times = [1, 2, 3, 4, 5, 6].map((seed) => {
      const node = startQuietNode(1, {}, seed);
      node.runUntilSent("alive");
      return node.now;
    });
    expect(Math.max(...times)).toBeLessThan(200);
    expect(Math.max(...times) - Math.min(...times)).toBeGreaterThan(50);
  });

  test("keeps the phase of its ticks after a late tick and after an idle period", () => {
    const node = startQuietNode(20);
    node.runUntilSent("alive");
    const phase = node.now;
    node.now += 650;
    node.run(0);
    node.takeOutputs();
    node.runUntilSent("alive");
    expect(node.now).toBeCloseTo(phase + 800);
    node.run(10_050);
    node.takeOutputs();
    update(node, 2);
    node.runUntilSent("alive");
    expect(node.now).toBeCloseTo(phase + 11_000);
  });

  test("sets no timer while there is nothing to gossip", () => {
    const node = startIdleNode(3);
    node.run(400);
    expect(node.host.timers.deadline()).toBe(30_000);
  });

  test("repeats its choice of ring neighbours every three ticks", () => {
    const node = startQuietNode(250, {
      gossipExtensions: { ...noGossipExtensions, neighbours: true },
    });
    const ticks = Array.from({ length: 6 }, () =>
      collectGossip(node, 200)
        .slice(0, 2)
        .map(({ to }) => to)
        .join(),
    );
    expect(ticks.slice(3, 5)).toEqual(ticks.slice(0, 2));
    expect(new Set(ticks).size).toBe(4);
  });

  test.for([
    { backlog: 3, packets: 3 },
    { backlog: 6, packets: 5 },
    { backlog: 40, packets: 12 },
  ])("sends $packets packets per tick for a backlog of $backlog kB", ({ backlog, packets }) => {
    const node = startIdleNode(20);
    node.delegate.queued = Array.from({ length: backlog }, () => new Uint8Array(1_000));
    node.swim.notifyBroadcast();
    expect(collectGossip(node, 200)).toHaveLength(packets);
  });
});
