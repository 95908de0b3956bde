import assert from "node:assert/strict";
import { expect, test } from "vitest";
import { minutes, seconds } from "../../../src/base/units.ts";
import { ClusterSimulator } from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import { findComponents, findDisagreement } from "../../support/trial/convergence.ts";
import { InvariantMonitor } from "../../support/trial/invariant-monitor.ts";

interface Fixture {
  readonly world: ClusterSimulator;
  readonly monitor: InvariantMonitor;
  readonly faults: InvariantMonitor["faults"];
  readonly processes: readonly SimProcess[];
}

/** Starts a cluster of `size` members with an invariant monitor attached. */
function createFixture(size: number): Fixture {
  const world = new ClusterSimulator({ seed: 3 });
  const bounds = { names: size, messages: 10 };
  const monitor = new InvariantMonitor(world, timingProfiles.lan, bounds);
  const { faults } = monitor;
  world.observer = monitor;
  const processes = Array.from({ length: size }, (_, index) => {
    const process = world.start(world.add(`n${index + 1}`));
    const targets = [world.node(0).address];
    if (index > 0) process.dispatch((now) => process.serf.join(now, targets, true, () => {}));
    return process;
  });
  world.run(seconds(5));
  return { world, monitor, faults, processes };
}

const noTags: ReadonlyMap<SimProcess, ReadonlyMap<string, string>> = new Map();

test("detects a decreased incarnation on the next membership update", () => {
  const { world, processes } = createFixture(3);
  const [, second, third] = processes;
  assert(second !== undefined && third !== undefined);
  const setRole = (value: string): void => {
    third.dispatch((now) => third.serf.setTags(now, new Map([["role", value]]), () => {}));
    world.run(seconds(5));
  };
  setRole("web");
  for (const member of second.serf.swimMembers()) {
    if (member.name === "n1") Object.assign(member, { incarnation: 0 });
  }
  expect(() => setRole("lb")).toThrow("n2 held n1 alive at 1, now alive at 0");
});

test("detects a member declared failed during a fault-free period", () => {
  const { world, monitor, faults, processes } = createFixture(3);
  const [first, second] = processes;
  world.run(minutes(3));
  const [member] = second?.serf.members() ?? [];
  expect(member?.name).toBe("n1");
  assert(member !== undefined && second !== undefined && first !== undefined);
  const failed = { kind: "member-failed", members: [member] } as const;
  expect(() => monitor.onEvent(second, failed)).toThrow("n2 takes n1 for failed");
  const reportFailure = (): void => {
    monitor.onEvent(second, { kind: "member-join", members: [member] });
    monitor.onEvent(second, failed);
  };
  faults.begin([2]);
  expect(reportFailure).not.toThrow();
  faults.end(world.now, [2]);
  world.run(minutes(1));
  expect(reportFailure).not.toThrow();
  world.run(minutes(2));
  expect(reportFailure).toThrow("n2 takes n1 for failed");
});

test("reports a violation when a node loses a name conflict although no other node has its name", () => {
  const { world, monitor, processes } = createFixture(2);
  const [first] = processes;
  assert(first !== undefined);
  const stop = (): void => monitor.onStop(first, "the name");
  expect(stop).toThrow("n1: the name");
  const duplicate = world.add("n1");
  world.start(duplicate);
  expect(stop).not.toThrow();
  world.crash(duplicate);
  world.run(seconds(20));
  expect(stop).not.toThrow();
  world.run(seconds(20));
  expect(stop).toThrow("n1: the name");
});

test("reports a violation when a member list has more entries than the simulation has nodes", () => {
  const { world } = createFixture(2);
  const third = world.start(world.add("n3"));
  const targets = [world.node(0).address];
  const run = (): void => {
    third.dispatch((now) => third.serf.join(now, targets, true, () => {}));
    world.run(seconds(5));
  };
  expect(run).toThrow("has 3 of at most 2 members");
});

test("the convergence check passes when all member lists agree", () => {
  const { world, processes } = createFixture(3);
  expect(findDisagreement({ live: processes, nodes: world.nodes, tags: noTags })).toBeUndefined();
});

test.for<{ label: string; spoil: (createFixture: Fixture) => void; text: string }>([
  {
    label: "a running member marked as failed",
    spoil: ({ world }) => {
      world.pause(world.node(2));
      world.run(minutes(1));
      world.resume(world.node(2));
    },
    text: "n1 holds n3 for failed, and it is here",
  },
  {
    label: "a member that is unknown to another",
    spoil: ({ world }) => {
      world.start(world.add("n4"));
    },
    text: "n1 holds n4 for unknown, and it is here",
  },
  {
    label: "a stopped member marked as alive",
    spoil: ({ world }) => world.crash(world.node(2)),
    text: "n1 holds n3 for alive, and it is gone",
  },
])("the convergence check fails for $label", ({ spoil, text }) => {
  const fixture = createFixture(3);
  fixture.world.observer = undefined;
  spoil(fixture);
  const { nodes } = fixture.world;
  const here = fixture.world.processes();
  expect(findDisagreement({ live: here, nodes, tags: noTags })).toBe(text);
});

test("the convergence check fails when a member is listed with the wrong tags or address", () => {
  const { world, processes } = createFixture(2);
  const { nodes } = world;
  const [viewer] = processes;
  const tags = new Map(viewer === undefined ? [] : [[viewer, new Map([["role", "web"]])]]);
  expect(findDisagreement({ live: processes, nodes, tags })).toBe(
    "n1 holds n1 to have tag role=, it is web",
  );
  world.crash(world.node(1));
  const moved = world.start(world.node(1), { elsewhere: true });
  const [first] = processes;
  const here = first === undefined ? [] : [first, moved];
  expect(findDisagreement({ live: here, nodes, tags: noTags })).toBe(
    "n1 holds n2 to be elsewhere than it is",
  );
});

test("groups processes into connected components by which members they know", () => {
  const { world, processes } = createFixture(3);
  expect(findComponents(processes)).toHaveLength(1);
  world.observer = undefined;
  const unrelated = world.start(world.add("n4"));
  world.crash(world.node(2));
  const moved = world.start(world.node(2), { elsewhere: true });
  const components = findComponents(world.processes());
  expect(components.map((component) => component.map(({ name }) => name).toSorted())).toEqual([
    ["n1", "n2"],
    [moved.name],
    [unrelated.name],
  ]);
});

test("the convergence check fails when two running processes have the same name", () => {
  const { world, processes } = createFixture(2);
  world.observer = undefined;
  world.start(world.add("n2"));
  const here = world.processes();
  expect(findDisagreement({ live: here, nodes: world.nodes, tags: noTags })).toBe(
    "2 processes have the name n2",
  );
  expect(findComponents(here).map((component) => component.length)).toEqual([processes.length, 1]);
});

test("reports a violation when a healthy node keeps listing a healthy member as failed", () => {
  const { world, monitor, faults } = createFixture(4);
  world.observer = undefined;
  world.crash(world.node(3));
  world.run(minutes(2));
  const runAndCheck = (time: number): void => {
    for (let passed = 0; passed < time; passed += seconds(5)) {
      world.run(seconds(5));
      monitor.checkFailedViews();
    }
  };
  runAndCheck(minutes(8));
  // Restart the node behind a partition, so that it is up but unreachable.
  const partition = { kind: "partition", period: 0, from: [3], to: [0, 1, 2], both: true } as const;
  world.network.injectFault(world.now, partition);
  world.start(world.node(3));
  faults.begin([3]);
  runAndCheck(minutes(8));
  faults.end(world.now, [3]);
  expect(() => runAndCheck(minutes(3))).not.toThrow();
  expect(() => runAndCheck(minutes(8))).toThrow(/n\d holds n4 for failed since/);
});
