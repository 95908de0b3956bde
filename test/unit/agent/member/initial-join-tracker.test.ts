import { expect, test } from "vitest";
import { InitialJoinTracker } from "../../../../src/agent/member/initial-join-tracker.ts";
import type { Member } from "../../../../src/base/cluster/member.ts";
import { createMember } from "../../../support/members.ts";

const noSeeds = { nodeName: "me", startJoin: [], retryJoin: [], discover: "" };

/** Creates a `InitialJoinTracker` with a mutable member list and clock. */
function createJoinState(
  settings: Partial<typeof noSeeds> | object = {},
  snapshotMembers: string[] = [],
) {
  const members: Member[] = [createMember("me")];
  const env = { now: 0, suspect: 0 };
  const instances = () => ({ alive: 1, suspect: env.suspect, dead: 0, left: 0 });
  const serf = { local: createMember("me"), members: () => members, countByState: instances };
  const joinState = new InitialJoinTracker(
    serf,
    { ...noSeeds, ...settings },
    snapshotMembers,
    () => env.now,
  );
  return { joinState, members, env };
}

test("hasJoined is false until the local node has started", () => {
  const { joinState } = createJoinState();
  expect(joinState.hasJoined).toBe(false);
  joinState.start();
  expect(joinState.hasJoined).toBe(true);
});

test.for<{ why: string; settings: object; remembered: string[] }>([
  { why: "start_join", settings: { startJoin: ["x"] }, remembered: [] },
  { why: "retry_join", settings: { retryJoin: ["x"] }, remembered: [] },
  { why: "discover", settings: { discover: "x" }, remembered: [] },
  { why: "a snapshot that lists other members", settings: {}, remembered: ["me", "web1"] },
])("with $why, hasJoined is false until a seed responds or a peer is alive", (row) => {
  const joining = createJoinState(row.settings, row.remembered);
  joining.joinState.start();
  joining.members.push(createMember("web1", { status: "failed" }));
  expect(joining.joinState.hasJoined).toBe(false);
  expect(joining.joinState.recordContact()).toBe(true);
  expect(joining.joinState.hasJoined).toBe(true);
  expect(joining.joinState.recordContact()).toBe(false);
  const withPeer = createJoinState(row.settings, row.remembered);
  withPeer.joinState.start();
  withPeer.members.push(createMember("web1"));
  expect(withPeer.joinState.hasJoined).toBe(true);
  // The agent stays joined after the peer is gone, because that peer already sent the full member
  // list.
  withPeer.members.pop();
  expect(withPeer.joinState.hasJoined).toBe(true);
});

test("hasJoined is true when the snapshot contains only the local member", () => {
  const { joinState } = createJoinState({}, ["me"]);
  joinState.start();
  expect(joinState.hasJoined).toBe(true);
});

/** Returns a started `InitialJoinTracker` with the clock advanced by two seconds. */
function createAfterQuietPeriod(settings: object = {}) {
  const { joinState, env } = createJoinState(settings);
  joinState.start();
  env.now = 2_000;
  return { joinState, env };
}

test("reports membership as stable after two seconds without changes or suspects", () => {
  const { joinState, env } = createAfterQuietPeriod();
  expect(joinState.isSettled).toBe(true);
  env.now = 1_999;
  expect(joinState.isSettled).toBe(false);
});

test("restarts the two-second stabilization timer on a membership change", () => {
  const { joinState, env } = createAfterQuietPeriod();
  joinState.onMembersChanged();
  env.now += 1_999;
  expect(joinState.isSettled).toBe(false);
  env.now += 1;
  expect(joinState.isSettled).toBe(true);
});

test("does not report membership as stable before the agent has joined", () => {
  expect(createAfterQuietPeriod({ retryJoin: ["x"] }).joinState.isSettled).toBe(false);
});

test("does not report membership as stable while a member is suspect", () => {
  const { joinState, env } = createAfterQuietPeriod();
  env.suspect = 1;
  expect(joinState.isSettled).toBe(false);
});
