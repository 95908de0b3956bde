import { expect, test } from "vitest";
import { JoinState } from "../../../src/agent/member/arrival.js";
import type { Member } from "../../../src/base/member.js";
import { member } from "../../handlers/handler-events.js";

const nobody = { nodeName: "me", startJoin: [], retryJoin: [], discover: "" };

/** Creates a `JoinState` with a mutable member list and clock. */
function arrival(settings: Partial<typeof nobody> | object = {}, remembered: string[] = []) {
  const seen: Member[] = [member("me")];
  const world = { now: 0, suspect: 0 };
  const instances = () => ({ alive: 1, suspect: world.suspect, dead: 0, left: 0 });
  const serf = { local: member("me"), members: () => seen, countByState: instances };
  const arrived = new JoinState(serf, { ...nobody, ...settings }, remembered, () => world.now);
  return { arrived, seen, world };
}

test("reports not joined until the local node has started", () => {
  const { arrived } = arrival();
  expect(arrived.hasJoined).toBe(false);
  arrived.start();
  expect(arrived.hasJoined).toBe(true);
});

test.for<{ why: string; settings: object; remembered: string[] }>([
  { why: "start_join", settings: { startJoin: ["x"] }, remembered: [] },
  { why: "retry_join", settings: { retryJoin: ["x"] }, remembered: [] },
  { why: "discover", settings: { discover: "x" }, remembered: [] },
  { why: "a snapshot with others", settings: {}, remembered: ["me", "web1"] },
])("reports not joined with $why until a seed responds or a peer is alive", (row) => {
  const joining = arrival(row.settings, row.remembered);
  joining.arrived.start();
  joining.seen.push(member("web1", { status: "failed" }));
  expect(joining.arrived.hasJoined).toBe(false);
  expect(joining.arrived.recordContact()).toBe(true);
  expect(joining.arrived.hasJoined).toBe(true);
  expect(joining.arrived.recordContact()).toBe(false);
  const met = arrival(row.settings, row.remembered);
  met.arrived.start();
  met.seen.push(member("web1"));
  expect(met.arrived.hasJoined).toBe(true);
  // The agent stays joined after the peer is gone, because that peer already sent the full member
  // list.
  met.seen.pop();
  expect(met.arrived.hasJoined).toBe(true);
});

test("reports joined when the snapshot contains only the local member", () => {
  const { arrived } = arrival({}, ["me"]);
  arrived.start();
  expect(arrived.hasJoined).toBe(true);
});

/** Returns a started `JoinState` with the clock advanced by two seconds. */
function calm(settings: object = {}) {
  const { arrived, world } = arrival(settings);
  arrived.start();
  world.now = 2_000;
  return { arrived, world };
}

test("is settled after two seconds without changes or suspects", () => {
  const { arrived, world } = calm();
  expect(arrived.isSettled).toBe(true);
  world.now = 1_999;
  expect(arrived.isSettled).toBe(false);
});

test("restarts the two-second quiet period on a membership change", () => {
  const { arrived, world } = calm();
  arrived.onMembersChanged();
  world.now += 1_999;
  expect(arrived.isSettled).toBe(false);
  world.now += 1;
  expect(arrived.isSettled).toBe(true);
});

test("is not settled before the agent has joined", () => {
  expect(calm({ retryJoin: ["x"] }).arrived.isSettled).toBe(false);
});

test("is not settled while a member is suspect", () => {
  const { arrived, world } = calm();
  world.suspect = 1;
  expect(arrived.isSettled).toBe(false);
});
