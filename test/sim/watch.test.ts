import { expect, test } from "vitest";
import { minutes, seconds } from "#base/units.js";
import type { SimProcess } from "#sim/process.js";
import { World } from "#sim/world.js";
import { profiles } from "#swim/config.js";
import { acquainted, disagreement } from "./trial/agreement.js";
import { Watch } from "./trial/watch.js";

interface Watched {
  readonly world: World;
  readonly watch: Watch;
  readonly disturbances: Watch["disturbances"];
  readonly processes: readonly SimProcess[];
}

/** Starts a cluster of `size` members with an invariant monitor attached. */
function watched(size: number): Watched {
  const world = new World({ seed: 3 });
  const bounds = { names: size, messages: 10 };
  const watch = new Watch(world, profiles.lan, bounds);
  const { disturbances } = watch;
  world.observer = watch;
  const processes = Array.from({ length: size }, (_, index) => {
    const process = world.start(world.add(`n${index + 1}`));
    const targets = [world.node(0).address];
    if (index > 0) process.dispatch((now) => process.serf.join(now, targets, true, () => {}));
    return process;
  });
  world.run(seconds(5));
  return { world, watch, disturbances, processes };
}

const noTags: ReadonlyMap<SimProcess, ReadonlyMap<string, string>> = new Map();

test("detects a decreased incarnation on the next membership update", () => {
  const { world, processes } = watched(3);
  const [, second, third] = processes;
  if (second === undefined || third === undefined) return;
  const tell = (value: string): void => {
    third.dispatch((now) => third.serf.setTags(now, new Map([["role", value]]), () => {}));
    world.run(seconds(5));
  };
  tell("web");
  for (const member of second.serf.swimMembers()) {
    if (member.name === "n1") Object.assign(member, { incarnation: 0 });
  }
  expect(() => tell("lb")).toThrow("n2 held n1 alive at 1, now alive at 0");
});

test("detects a member declared failed during a fault-free period", () => {
  const { world, watch, disturbances, processes } = watched(3);
  const [first, second] = processes;
  world.run(minutes(3));
  const [member] = second?.serf.members() ?? [];
  expect(member?.name).toBe("n1");
  if (member === undefined || second === undefined || first === undefined) return;
  const failed = { kind: "member-failed", members: [member] } as const;
  expect(() => watch.onEvent(second, failed)).toThrow("n2 takes n1 for failed");
  const told = (): void => {
    watch.onEvent(second, { kind: "member-join", members: [member] });
    watch.onEvent(second, failed);
  };
  disturbances.begin([2]);
  expect(told).not.toThrow();
  disturbances.end(world.now, [2]);
  world.run(minutes(1));
  expect(told).not.toThrow();
  world.run(minutes(2));
  expect(told).toThrow("n2 takes n1 for failed");
});

test("detects a node that gives up its name without a conflicting node", () => {
  const { world, watch, processes } = watched(2);
  const [first] = processes;
  if (first === undefined) return;
  const stop = (): void => watch.onStop(first, "the name");
  expect(stop).toThrow("n1: the name");
  const rival = world.add("n1");
  world.start(rival);
  expect(stop).not.toThrow();
  world.crash(rival);
  world.run(seconds(20));
  expect(stop).not.toThrow();
  world.run(seconds(20));
  expect(stop).toThrow("n1: the name");
});

test("detects a member list with more names than exist", () => {
  const { world } = watched(2);
  const another = world.start(world.add("n3"));
  const targets = [world.node(0).address];
  const run = (): void => {
    another.dispatch((now) => another.serf.join(now, targets, true, () => {}));
    world.run(seconds(5));
  };
  expect(run).toThrow("has 3 of at most 2 members");
});

test("reports no disagreement for a converged cluster", () => {
  const { world, processes } = watched(3);
  expect(disagreement({ here: processes, nodes: world.nodes, tags: noTags })).toBeUndefined();
});

test.for<{ what: string; spoil: (watched: Watched) => void; text: string }>([
  {
    what: "a member that is here and seen as failed",
    spoil: ({ world }) => {
      world.pause(world.node(2));
      world.run(minutes(1));
      world.resume(world.node(2));
    },
    text: "n1 holds n3 for failed, and it is here",
  },
  {
    what: "a member that is unknown to another",
    spoil: ({ world }) => {
      world.start(world.add("n4"));
    },
    text: "n1 holds n4 for unknown, and it is here",
  },
  {
    what: "a member that is gone and seen as alive",
    spoil: ({ world }) => world.crash(world.node(2)),
    text: "n1 holds n3 for alive, and it is gone",
  },
])("reports a disagreement for $what", ({ spoil, text }) => {
  const group = watched(3);
  group.world.observer = undefined;
  spoil(group);
  const { nodes } = group.world;
  const here = group.world.processes();
  expect(disagreement({ here, nodes, tags: noTags })).toBe(text);
});

test("reports a disagreement for wrong tags or a wrong address", () => {
  const { world, processes } = watched(2);
  const { nodes } = world;
  const [viewer] = processes;
  const tags = new Map(viewer === undefined ? [] : [[viewer, new Map([["role", "web"]])]]);
  expect(disagreement({ here: processes, nodes, tags })).toBe(
    "n1 holds n1 to have tag role=, it is web",
  );
  world.crash(world.node(1));
  const moved = world.start(world.node(1), { elsewhere: true });
  const [first] = processes;
  const here = first === undefined ? [] : [first, moved];
  expect(disagreement({ here, nodes, tags: noTags })).toBe(
    "n1 holds n2 to be elsewhere than it is",
  );
});

test("finds the components of processes that know of each other", () => {
  const { world, processes } = watched(3);
  expect(acquainted(processes)).toHaveLength(1);
  world.observer = undefined;
  const stranger = world.start(world.add("n4"));
  world.crash(world.node(2));
  const moved = world.start(world.node(2), { elsewhere: true });
  const groups = acquainted(world.processes());
  expect(groups.map((group) => group.map(({ name }) => name).toSorted())).toEqual([
    ["n1", "n2"],
    [moved.name],
    [stranger.name],
  ]);
});

test("reports a disagreement for two live processes with the same name", () => {
  const { world, processes } = watched(2);
  world.observer = undefined;
  world.start(world.add("n2"));
  const here = world.processes();
  expect(disagreement({ here, nodes: world.nodes, tags: noTags })).toBe(
    "2 processes have the name n2",
  );
  expect(acquainted(here).map((group) => group.length)).toEqual([processes.length, 1]);
});

test("detects a healthy member that stays failed in a healthy member's view", () => {
  const { world, watch, disturbances } = watched(4);
  world.observer = undefined;
  world.crash(world.node(3));
  world.run(minutes(2));
  const look = (time: number): void => {
    for (let passed = 0; passed < time; passed += seconds(5)) {
      world.run(seconds(5));
      watch.lookAtPairs();
    }
  };
  look(minutes(8));
  // Restart the node behind a partition, so that it is up but unreachable.
  const cut = { kind: "partition", period: 0, from: [3], to: [0, 1, 2], both: true } as const;
  world.network.injectFault(world.now, cut);
  world.start(world.node(3));
  disturbances.begin([3]);
  look(minutes(8));
  disturbances.end(world.now, [3]);
  expect(() => look(minutes(3))).not.toThrow();
  expect(() => look(minutes(8))).toThrow(/n\d holds n4 for failed since/);
});
