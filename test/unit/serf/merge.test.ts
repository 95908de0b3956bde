import { expect, test } from "vitest";
import type { UserEvent } from "../../../src/serf/events.ts";
import { emptySnapshot, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { peerAddress, remoteState, SerfHarness } from "../../support/cluster/serf-harness.ts";

test("sends the local clocks, status times and left members in a push/pull", () => {
  const local = new SerfHarness();
  local.receiveAlive("here", 2);
  local.receiveAlive("gone", 3);
  local.receiveSerf({ kind: "join", ltime: 4, node: "here" });
  local.receiveSerf({ kind: "leave", ltime: 6, node: "gone", prune: false });
  local.receiveDead("gone");
  const { ltime, queryLtime, leftMembers, statusLtimes } = local.pushPull(remoteState());
  expect({ ltime, queryLtime, leftMembers }).toEqual({
    ltime: 7,
    queryLtime: 1,
    leftMembers: ["gone"],
  });
  expect(Object.fromEntries(statusLtimes)).toEqual({ self: 0, here: 4, gone: 6 });
});

test.for([
  { knownBy: "the first peer", states: [["a", "self"], ["b"]], hasRestarted: true },
  { knownBy: "only the node itself", states: [["self"], ["a"]], hasRestarted: false },
  { knownBy: "a later peer only", states: [["a"], ["b", "self"]], hasRestarted: false },
])("reports hasRestarted=$hasRestarted if $knownBy knows the node", ({ states, hasRestarted }) => {
  const local = new SerfHarness();
  for (const names of states)
    local.pushPull(remoteState({ statusLtimes: new Map(names.map((name) => [name, 0])) }));
  expect(local.serf.hasRestarted).toBe(hasRestarted);
});

test("advances each local Lamport clock to the peer's value in a push/pull", () => {
  const local = new SerfHarness();
  local.pushPull(remoteState({ ltime: 10, eventLtime: 20, queryLtime: 30 }));
  expect(local.serf.stats()).toMatchObject({ memberTime: 10, eventTime: 20, queryTime: 30 });
});

test("leaves the local Lamport clocks unchanged when a peer's clocks are 0", () => {
  const local = new SerfHarness();
  local.pushPull(remoteState({ ltime: 0, eventLtime: 0, queryLtime: 0 }));
  expect(local.serf.stats()).toMatchObject({ memberTime: 1, eventTime: 1, queryTime: 1 });
});

test("marks a suspect as left rather than failed if a peer reported its leave before it was declared dead", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receiveAlive("b", 3);
  const statusLtimes = new Map([
    ["a", 4],
    ["b", 4],
  ]);
  local.receive({ kind: "suspect", node: "a", incarnation: 1, from: "somebody" });
  local.pushPull(remoteState({ ltime: 5, statusLtimes, leftMembers: ["a"] }));
  expect(local.node.view).toEqual({ self: "alive", a: "alive", b: "alive" });
  local.receiveDead("a");
  local.receiveDead("b");
  expect(local.node.view).toEqual({ self: "alive", a: "left", b: "failed" });
});

test("discards a peer's leave report if the suspect refutes", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receive({ kind: "suspect", node: "a", incarnation: 1, from: "somebody" });
  const statusLtimes = new Map([["a", 4]]);
  local.pushPull(remoteState({ ltime: 5, statusLtimes, leftMembers: ["a"] }));
  local.receiveAlive("a", 2, { incarnation: 2 });
  expect(local.node.view).toEqual({ self: "alive", a: "alive" });
  local.receiveDead("a", { incarnation: 2 });
  expect(local.node.view).toEqual({ self: "alive", a: "failed" });
});

test("ignores a peer's report that an alive member left, unless that member is already leaving", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receiveAlive("b", 3);
  local.receiveSerf({ kind: "leave", ltime: 3, node: "b", prune: false });
  const statusLtimes = new Map([
    ["a", 4],
    ["b", 4],
  ]);
  local.pushPull(remoteState({ ltime: 5, statusLtimes, leftMembers: ["a", "b"] }));
  expect(local.node.view).toEqual({ self: "alive", a: "alive", b: "leaving" });
  local.receiveDead("b");
  expect(local.node.view).toEqual({ self: "alive", a: "alive", b: "left" });
});

test("reverts a leaving member to alive when a push/pull with the same status LTime no longer lists it as left", () => {
  const local = new SerfHarness();
  local.pushPull(remoteState({ ltime: 6, statusLtimes: new Map([["a", 5]]), leftMembers: ["a"] }));
  local.receiveAlive("a", 2);
  expect(local.node.view).toEqual({ self: "alive", a: "leaving" });
  // This peer has seen the member rejoin but still has its leave time as the status time.
  local.pushPull(remoteState({ ltime: 6, statusLtimes: new Map([["a", 5]]) }));
  expect(local.node.view).toEqual({ self: "alive", a: "alive" });
});

test("applies a reported leave even if a join was recorded at the same Lamport time", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  const statusLtimes = new Map([["a", 4]]);
  local.pushPull(remoteState({ statusLtimes }));
  local.receiveDead("a");
  local.pushPull(remoteState({ statusLtimes, leftMembers: ["a"] }));
  expect(local.node.view).toMatchObject({ a: "left" });
});

test("marks a failed member as left if a peer reports that it left", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receiveDead("a");
  local.pushPull(remoteState({ statusLtimes: new Map([["a", 4]]), leftMembers: ["a"] }));
  expect(local.node.view).toMatchObject({ a: "left" });
});

test.for([
  { status: "left", remoteLtime: 6 },
  { status: "leaving", remoteLtime: 6 },
  // Serf raises the time with every push/pull.
  { status: "left", remoteLtime: 40 },
])(
  "keeps the time of a member that is $status if a peer reports its leave at $remoteLtime",
  ({ status, remoteLtime }) => {
    const local = new SerfHarness();
    local.receiveAlive("a", 2);
    local.receiveSerf({ kind: "leave", ltime: 6, node: "a", prune: false });
    if (status === "left") local.receiveDead("a");
    const statusLtimes = new Map([["a", remoteLtime]]);
    local.pushPull(remoteState({ ltime: remoteLtime + 1, statusLtimes, leftMembers: ["a"] }));
    expect(local.node.view).toMatchObject({ a: status });
    expect(local.pushPull(remoteState()).statusLtimes.get("a")).toBe(6);
  },
);

test("prunes a left member at a later time than a Serf peer derives from our push/pull", () => {
  const local = new SerfHarness();
  local.receiveAlive("serf", 2);
  local.receiveAlive("a", 3);
  local.receiveSerf({ kind: "leave", ltime: 6, node: "a", prune: false });
  local.receiveDead("a");
  // Serf records this time plus one.
  expect(local.pushPull(remoteState()).statusLtimes.get("a")).toBe(6);
  local.serf.forceLeave(local.cluster.now, "a", true, () => {});
  local.run(500);
  expect(local.takeSerfSent().map(({ message }) => message)).toContainEqual(
    expect.objectContaining({ kind: "leave", node: "a", prune: true, ltime: 8 }),
  );
});

test("changes a leaving member back to alive only if a peer reports a later status time", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receiveSerf({ kind: "leave", ltime: 6, node: "a", prune: false });
  local.pushPull(remoteState({ statusLtimes: new Map([["a", 6]]) }));
  expect(local.node.view).toMatchObject({ a: "leaving" });
  local.pushPull(remoteState({ statusLtimes: new Map([["a", 7]]) }));
  expect(local.node.view).toMatchObject({ a: "alive" });
});

test("refutes a peer's report that the local node left", () => {
  const local = new SerfHarness();
  local.pushPull(remoteState({ statusLtimes: new Map([["self", 8]]), leftMembers: ["self"] }));
  expect(local.node.view).toEqual({ self: "alive" });
  expect(local.node.log.messagesAt("debug")).toContain("Refuting an older leave intent");
  expect(local.serf.stats()).toMatchObject({ intentQueue: 1, memberTime: 10 });
});

test("refutes a leave intent about the local node even if a push/pull already reported the same Lamport time", () => {
  const local = new SerfHarness();
  local.pushPull(remoteState({ ltime: 6, statusLtimes: new Map([["self", 5]]) }));
  local.receiveSerf({ kind: "leave", ltime: 4, node: "self", prune: false });
  expect(local.serf.stats()).toMatchObject({ intentQueue: 0 });
  local.receiveSerf({ kind: "leave", ltime: 5, node: "self", prune: false });
  local.receiveSerf({ kind: "leave", ltime: 5, node: "self", prune: false });
  expect(local.serf.stats()).toMatchObject({ intentQueue: 1, memberTime: 7 });
});

test.for([
  { what: "later than its last intent", snapshot: undefined, contradicted: 1 },
  { what: "covered by the snapshot", snapshot: 5, contradicted: 0 },
  { what: "later than the snapshot", snapshot: 4, contradicted: 1 },
])(
  "broadcasts a join intent only if a peer reports an unknown, newer status LTime for the local node (time is $what)",
  ({ snapshot, contradicted }) => {
    const clock = { clock: snapshot ?? 0 };
    const local = new SerfHarness(
      snapshot === undefined ? {} : { snapshot: { ...emptySnapshot, ...clock } },
    );
    for (let time = 0; time < 2; time += 1) {
      local.pushPull(remoteState({ ltime: 6, statusLtimes: new Map([["self", 5]]) }));
      local.run(2_000);
    }
    expect(local.serf.stats()).toMatchObject({ intentQueue: contradicted });
  },
);

test("restores a pruned member that is still alive", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.receiveSerf({ kind: "leave", ltime: 4, node: "a", prune: true });
  local.run(7_000);
  expect(local.node.view).toEqual({ self: "alive" });
  local.receiveAlive("a", 2, { incarnation: 2 });
  local.pushPull(remoteState({ statusLtimes: new Map([["a", 5]]) }));
  expect(local.node.view).toEqual({ self: "alive", a: "alive" });
  local.receiveDead("a", { incarnation: 2 });
  expect(local.node.view).toEqual({ self: "alive", a: "failed" });
});

test("does not rebroadcast anything learned from a push/pull", () => {
  const local = new SerfHarness({ replay: true });
  const events = [{ ltime: 3, events: [{ name: "deploy", payload: undefined }] }];
  local.pushPull(remoteState({ eventLtime: 4, statusLtimes: new Map([["x", 9]]), events }));
  expect(local.serf.stats()).toMatchObject({ intentQueue: 0, eventQueue: 0, eventTime: 4 });
  const userEvents = local.node.events.filter((event): event is UserEvent => event.kind === "user");
  expect(userEvents).toMatchObject([{ name: "deploy", ltime: 3, coalesce: false }]);
});

test.for([
  { replay: false, names: ["newer", "missed"] },
  { replay: true, names: ["older", "newer", "unknown", "missed"] },
])("delivers $names from push/pulls that a peer initiated if replay is $replay", (row) => {
  const local = new SerfHarness({ replay: row.replay });
  local.run(5_000);
  const slot = (ltime: number, name: string, age?: number) => ({
    ltime,
    events: [{ name, payload: undefined, age }],
  });
  const events = [slot(1, "older", 5_100), slot(2, "newer", 4_900), slot(3, "unknown")];
  local.pushPull(remoteState({ eventLtime: 4, events }), true);
  local.pushPull(remoteState({ eventLtime: 5, events: [...events, slot(4, "missed")] }));
  const userEvents = local.node.events.filter((event): event is UserEvent => event.kind === "user");
  expect(userEvents.map(({ name }) => name)).toEqual(row.names);
});

test("skips an old event without an age that the first peer did not have", () => {
  const local = new SerfHarness();
  local.pushPull(remoteState({ eventLtime: 4 }));
  const events = [3, 4].map((ltime) => ({
    ltime,
    events: [{ name: "deploy", payload: undefined }],
  }));
  local.pushPull(remoteState({ eventLtime: 5, events }));
  expect(local.node.events.filter(({ kind }) => kind === "user")).toMatchObject([{ ltime: 4 }]);
});

test("delivers skipped events once when a later join asks for a replay", () => {
  const cluster = new SerfCluster();
  const old = cluster.add("old");
  old.serf.userEvent(cluster.now, "deploy", Uint8Array.of(1), false);
  cluster.flush(old);
  cluster.run(5_000);
  const late = cluster.add("late");
  const countDelivered = (): number => late.events.filter(({ kind }) => kind === "user").length;
  // Another member uses up the event's retransmissions, so that only a push/pull carries it.
  const peer = cluster.add("peer");
  cluster.join(peer, old);
  cluster.run(10_000);
  cluster.join(old, late);
  cluster.run(5_000);
  expect(countDelivered()).toBe(0);
  for (let round = 0; round < 2; round += 1) {
    cluster.join(late, old, true);
    cluster.run(5_000);
    expect(countDelivered()).toBe(1);
  }
});

test("does not deliver old events to two new members that meet before the cluster finds them", () => {
  const cluster = new SerfCluster();
  const [old] = cluster.addJoined(["old1", "old2"]);
  old.serf.userEvent(cluster.now, "before", new Uint8Array(), false);
  cluster.run(5_000);
  const [seed, fresh] = cluster.addJoined(["seed", "fresh"]);
  old.serf.userEvent(cluster.now, "after", new Uint8Array(), false);
  cluster.run(5_000);
  cluster.join(old, seed);
  cluster.run(90_000);
  for (const { events } of [seed, fresh]) {
    expect(events.filter(({ kind }) => kind === "user")).toMatchObject([{ name: "after" }]);
  }
});

test("reports a leave whose intent is ignored because a push/pull applied its Lamport time first", () => {
  const local = new SerfHarness();
  local.receiveAlive("a", 2);
  local.run(2_000);
  local.pushPull(remoteState({ ltime: 6, statusLtimes: new Map([["a", 5]]) }));
  local.receiveSerf({ kind: "leave", ltime: 5, node: "a", prune: false });
  local.receiveDead("a", { from: "a" });
  local.run(2_000);
  expect(local.node.memberEvents.slice(1)).toEqual(["member-leave a"]);
});

test.for([
  { what: "a message of the wrong type", message: { kind: "join", ltime: 1, node: "x" } as const },
])("rejects remote state that is $what", ({ message }) => {
  const local = new SerfHarness();
  local.pushPull(message);
  expect(local.node.log.messagesAt("error")).toEqual(["unexpected message type in remote state"]);
  expect(local.serf.stats().memberTime).toBe(1);
});

test("delivers missed user events from an inbound push/pull while an outbound join is ignoring old events", () => {
  const local = new SerfHarness();
  const events = [{ ltime: 3, events: [{ name: "old", payload: undefined, age: 0 }] }];
  local.serf.join(0, [peerAddress(7)], false, () => {});
  local.pushPull(remoteState({ eventLtime: 9, events }), true);
  expect(local.node.events).toMatchObject([{ kind: "user", name: "old" }]);
});

test("handles Lamport times at MAX_SAFE_INTEGER", () => {
  const local = new SerfHarness();
  const last = Number.MAX_SAFE_INTEGER;
  const statusLtimes = new Map([
    ["a", last],
    ["self", last],
  ]);
  local.receiveAlive("a", 2);
  local.receiveDead("a");
  local.pushPull(remoteState({ ltime: last, statusLtimes, leftMembers: ["a", "self"] }));
  local.pushPull(remoteState());
  expect(local.serf.stats().memberTime).toBe(last);
  expect(local.node.view).toEqual({ self: "alive", a: "left" });
});
