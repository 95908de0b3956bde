import { describe, expect, test } from "vitest";
import { minutes, seconds } from "../../../../src/base/units.ts";
import type { SerfEvent } from "../../../../src/serf/events.ts";
import {
  ClusterSimulator,
  type NodeStartOptions,
  type SimNode,
} from "../../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../../src/sim/engine/sim-process.ts";

/** Records each node's events as lines such as `n1 member-failed n2`. */
class EventRecorder {
  readonly lines: string[] = [];

  onEvent(process: SimProcess, event: SerfEvent): void {
    const names = "members" in event ? event.members.map(({ name }) => name) : [event.name];
    for (const name of names) this.lines.push(`${process.name} ${event.kind} ${name}`);
  }

  onStop(process: SimProcess, reason: string): void {
    this.lines.push(`${process.name} stopped: ${reason}`);
  }
}

interface TestCluster {
  readonly world: ClusterSimulator;
  readonly events: EventRecorder;
  readonly nodes: readonly SimNode[];
}

function createCluster(size: number, options: NodeStartOptions = {}): TestCluster {
  const world = new ClusterSimulator({ seed: 1 });
  const events = new EventRecorder();
  world.observer = events;
  const nodes = Array.from({ length: size }, (_, index) => world.add(`n${index + 1}`));
  for (const node of nodes) {
    const process = world.start(node, options);
    if (node.index > 0) join(process, world.node(0));
  }
  world.run(seconds(5));
  events.lines.length = 0;
  return { world, events, nodes };
}

function join(process: SimProcess, target: SimNode): string[] {
  const reasons: string[] = [];
  process.dispatch((now) =>
    process.serf.join(now, [target.address], false, ({ failures }) => {
      reasons.push(...failures.map(({ reason }) => reason));
      if (failures.length === 0) reasons.push("joined");
    }),
  );
  return reasons;
}

/** Returns the member statuses in the view of `viewer`. */
function getStatuses(viewer: SimNode): Record<string, string> {
  const members = viewer.process?.serf.members() ?? [];
  return Object.fromEntries(members.map(({ name, status }) => [name, status]));
}

const allAlive = (size: number): Record<string, string> =>
  Object.fromEntries(Array.from({ length: size }, (_, index) => [`n${index + 1}`, "alive"]));

test("nodes that join the same seed all know each other", () => {
  const { nodes } = createCluster(4);
  for (const node of nodes) expect(getStatuses(node)).toEqual(allAlive(4));
});

test("a crashed node is declared failed and can rejoin at the same address", () => {
  const { world, events, nodes } = createCluster(4);
  const node = world.node(3);
  world.crash(node);
  world.run(minutes(1));
  expect(events.lines.toSorted()).toEqual([1, 2, 3].map((index) => `n${index} member-failed n4`));
  join(world.start(node), world.node(0));
  world.run(seconds(20));
  for (const peer of nodes) expect(getStatuses(peer)).toEqual(allAlive(4));
});

test("every member list shows the new address of a node that restarts at another address", () => {
  const { world, nodes } = createCluster(4);
  const node = world.node(3);
  const before = node.address;
  world.crash(node);
  const process = world.start(node, { elsewhere: true });
  expect(process.address).not.toEqual(before);
  join(process, world.node(0));
  world.run(minutes(1));
  for (const peer of nodes) {
    expect(getStatuses(peer)).toEqual(allAlive(4));
    const member = peer.process?.serf.members().find(({ name }) => name === "n4");
    expect(member?.address).toEqual(process.address);
  }
});

test("a node rejoins from its snapshot unless the disk was lost", () => {
  const { world } = createCluster(3, { snapshot: true });
  const node = world.node(2);
  world.crash(node);
  const restarted = world.start(node, { snapshot: true });
  expect(restarted.serf.swimCounters.streamsDialled).toBe(1);
  world.run(seconds(10));
  expect(getStatuses(node)).toEqual(allAlive(3));
  world.crash(node, "lost");
  const { serf } = world.start(node, { snapshot: true });
  expect(serf.swimCounters.streamsDialled).toBe(0);
});

describe("ClusterSimulator.pause", () => {
  test("a paused process is declared failed and recovers on resume", () => {
    const { world, events, nodes } = createCluster(4);
    world.pause(world.node(3));
    world.run(minutes(1));
    expect(getStatuses(world.node(0))).toEqual({ ...allAlive(4), n4: "failed" });
    world.resume(world.node(3));
    world.run(minutes(2));
    for (const node of nodes) expect(getStatuses(node)).toEqual(allAlive(4));
    expect(events.lines).toContain("n1 member-join n4");
  });

  test("a resumed process handles pending packets before timers and suspects nobody", () => {
    const { world, events } = createCluster(4);
    for (let round = 0; round < 20; round += 1) {
      world.pause(world.node(3));
      world.run(900);
      world.resume(world.node(3));
      world.run(300);
    }
    const { probesFailed, suspectClaims } = world.node(3).process?.serf.swimCounters ?? {};
    expect({ probesFailed, suspectClaims }).toEqual({ probesFailed: 0, suspectClaims: 0 });
    expect(events.lines).toEqual([]);
  });

  test("a paused process accepts connections but never responds", () => {
    const { world } = createCluster(2);
    const node = world.add("n3");
    world.pause(world.node(0));
    const reasons = join(world.start(node), world.node(0));
    world.run(seconds(9));
    expect(reasons).toEqual([]);
    world.run(seconds(2));
    expect(reasons).toEqual(["i/o timeout"]);
  });
});

describe("ClusterSimulator.block", () => {
  test("a blocked process is declared failed and refutes that when unblocked", () => {
    const { world, events } = createCluster(4);
    const node = world.node(3);
    world.block(node);
    world.run(minutes(1));
    expect(getStatuses(world.node(0))).toEqual({ ...allAlive(4), n4: "failed" });
    world.unblock(node);
    expect(node.process?.serf.swimCounters.refutations).toBe(1);
    world.run(seconds(5));
    for (const peer of [0, 1, 2]) expect(getStatuses(world.node(peer))).toEqual(allAlive(4));
    expect(events.lines).toContain("n1 member-join n4");
  });

  test("a blocked process keeps running timers and declares all peers failed", () => {
    const { world, events } = createCluster(4);
    world.block(world.node(3));
    world.run(minutes(1));
    const ownEvents = events.lines.filter((line) => line.startsWith("n4 "));
    expect(ownEvents.toSorted()).toEqual([1, 2, 3].map((number) => `n4 member-failed n${number}`));
  });

  test("a blocked process queues its packets and sends them when unblocked", () => {
    const { world, events } = createCluster(4);
    let sent = 0;
    world.observer = Object.assign(events, {
      onSend: ({ name }: SimProcess) => {
        if (name === "n4") sent += 1;
      },
    });
    world.block(world.node(3));
    world.run(seconds(3));
    expect(sent).toBe(0);
    world.unblock(world.node(3));
    expect(sent).toBeGreaterThan(3);
  });

  test("a process that is both blocked and paused handles no input until it is unblocked and resumed", () => {
    const { world } = createCluster(4);
    const node = world.node(3);
    world.block(node);
    world.pause(node);
    world.run(minutes(1));
    world.unblock(node);
    expect(node.process?.serf.swimCounters.refutations).toBe(0);
    world.resume(node);
    expect(node.process?.serf.swimCounters.refutations).toBe(1);
  });

  test("a blocked process accepts connections and responds once unblocked", () => {
    const { world } = createCluster(2);
    const node = world.add("n3");
    world.block(world.node(0));
    const reasons = join(world.start(node), world.node(0));
    world.run(seconds(5));
    expect(reasons).toEqual([]);
    world.unblock(world.node(0));
    world.run(seconds(1));
    expect(reasons).toEqual(["joined"]);
  });
});

describe("simulated TCP", () => {
  test("refuses a connection to a host without a listening process", () => {
    const { world } = createCluster(2);
    world.crash(world.node(0));
    const reasons = join(world.start(world.add("n3")), world.node(0));
    world.run(100);
    expect(reasons).toEqual([expect.stringContaining("connection refused")]);
  });

  test("times out connections to a host that is down and accepts them again after it restarts", () => {
    const { world } = createCluster(2);
    const [first] = world.nodes as [SimNode];
    world.crash(first, "kept", true);
    const reasons = join(world.start(world.add("n3")), first);
    world.run(seconds(11));
    expect(reasons).toEqual(["i/o timeout"]);
    world.start(first);
    expect(join(world.start(world.add("n4")), first)).toEqual([]);
    world.run(seconds(1));
    expect(getStatuses(first)).toHaveProperty("n4", "alive");
  });

  test("gossip continues over UDP while a node refuses TCP connections", () => {
    const { world, events } = createCluster(3);
    world.network.injectFault(world.now, { kind: "refusal", nodes: [0, 1, 2] });
    const reasons = join(world.start(world.add("n4")), world.node(0));
    world.run(minutes(2));
    expect(reasons).toEqual([expect.stringContaining("connection refused")]);
    expect(events.lines).toEqual(["n4 member-join n4"]);
  });

  test("completes a connection across a partition once it heals", () => {
    const { world } = createCluster(2);
    const partition = { kind: "partition", period: 0, from: [0], to: [2], both: true } as const;
    world.network.injectFault(world.now, partition);
    const node = world.add("n3");
    const reasons = join(world.start(node), world.node(0));
    world.run(seconds(2));
    expect(reasons).toEqual([]);
    world.network.clearFault(partition);
    world.run(seconds(2));
    expect(reasons).toEqual(["joined"]);
  });
});

test("a one-way partition between two members causes no failure, thanks to indirect probes", () => {
  const { world, events } = createCluster(4);
  world.network.injectFault(0, { kind: "partition", period: 0, from: [0], to: [1], both: false });
  world.run(minutes(1));
  expect(events.lines).toEqual([]);
});

test("both sides of a partition declare each other failed and merge after it heals", () => {
  const { world, nodes } = createCluster(6);
  const partition = {
    kind: "partition",
    period: 0,
    from: [0, 1, 2],
    to: [3, 4, 5],
    both: true,
  } as const;
  world.network.injectFault(world.now, partition);
  world.run(minutes(1));
  expect(getStatuses(world.node(0))).toEqual({
    ...allAlive(6),
    n4: "failed",
    n5: "failed",
    n6: "failed",
  });
  world.network.clearFault(partition);
  world.run(minutes(3));
  for (const node of nodes) expect(getStatuses(node)).toEqual(allAlive(6));
});

test("clock offsets and 1 % drift cause no failures", () => {
  const world = new ClusterSimulator({ seed: 1 });
  const events = new EventRecorder();
  world.observer = events;
  for (const [index, rate] of [0.99, 1, 1.01].entries()) {
    const clock = { offset: 1_000_000 * index, rate };
    const process = world.start(world.add(`n${index + 1}`), { clock });
    if (index > 0) join(process, world.node(0));
  }
  world.run(minutes(5));
  expect(events.lines.filter((line) => !line.includes("member-join"))).toEqual([]);
  for (const node of world.nodes) expect(getStatuses(node)).toEqual(allAlive(3));
});

describe("ClusterSimulator.populate", () => {
  const names = (size: number): string[] => Array.from({ length: size }, (_, i) => `n${i + 1}`);

  test("a pre-populated cluster starts converged and emits no events or gossip", () => {
    const world = new ClusterSimulator({ seed: 1 });
    const events = new EventRecorder();
    world.observer = events;
    world.populate(names(20));
    world.run(seconds(10));
    for (const node of world.nodes) {
      const { serf } = node.process ?? {};
      expect(getStatuses(node)).toEqual(allAlive(20));
      expect(serf?.stats()).toMatchObject({ members: 20, failed: 0, left: 0, intentQueue: 0 });
      expect(serf?.countByState()).toEqual({ alive: 20, suspect: 0, dead: 0, left: 0 });
      expect(serf?.queuedBroadcasts).toBe(0);
      expect(serf?.local.name).toBe(node.name);
      // One ping and one ack per second.
      expect(serf?.swimCounters.packetsSent).toBeLessThan(40);
    }
    expect(events.lines).toEqual([]);
  });

  test("each node of a pre-populated cluster probes every peer once per round", () => {
    const world = new ClusterSimulator({ seed: 1 });
    const probed = new Map<string, number>();
    world.observer = {
      onSend: (process, payload) => {
        if (payload[0] === 0) probed.set(process.name, (probed.get(process.name) ?? 0) + 1);
      },
    };
    world.populate(names(10));
    world.run(seconds(9));
    for (const count of probed.values()) expect(Math.abs(count - 9)).toBeLessThanOrEqual(1);
    for (const { process } of world.nodes) {
      const rtts = names(10).filter((name) => process?.serf.coordinate(name) !== undefined);
      expect(rtts.length).toBeGreaterThanOrEqual(9);
    }
  });

  test("each node of a pre-populated 100-node cluster emits exactly one event for a crash", () => {
    const world = new ClusterSimulator({ seed: 1, config: { compression: false } });
    const events = new EventRecorder();
    world.observer = events;
    world.populate(names(100));
    world.run(seconds(1));
    world.crash(world.node(7));
    world.run(seconds(45));
    expect(new Set(events.lines).size).toBe(99);
    expect(events.lines.length).toBe(99);
    expect(events.lines.every((line) => line.endsWith(" member-failed n8"))).toBe(true);
  });

  test("a pre-populated cluster accepts new and restarted members", () => {
    const world = new ClusterSimulator({ seed: 1 });
    world.populate(names(5));
    join(world.start(world.add("n6")), world.node(0));
    world.crash(world.node(1));
    world.run(minutes(1));
    expect(getStatuses(world.node(4))).toEqual({ ...allAlive(6), n2: "failed" });
    join(world.start(world.node(1)), world.node(0));
    world.run(minutes(1));
    for (const node of world.nodes) expect(getStatuses(node)).toEqual(allAlive(6));
  });

  test("a pre-populated cluster reaps a left member after the tombstone timeout", () => {
    const world = new ClusterSimulator({ seed: 1, config: { tombstoneTimeout: minutes(2) } });
    const [, second] = world.populate(names(4));
    if (second !== undefined) second.dispatch((now) => second.serf.leave(now, () => {}));
    world.run(seconds(20));
    world.crash(world.node(1));
    world.run(minutes(20));
    const { n2: _, ...remaining } = allAlive(4);
    expect(getStatuses(world.node(0))).toEqual(remaining);
    expect(world.node(0).process?.serf.countByState()).toEqual({
      alive: 3,
      suspect: 0,
      dead: 0,
      left: 0,
    });
  });
});
