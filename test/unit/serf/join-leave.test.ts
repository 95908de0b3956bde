import { describe, expect, test, vi } from "vitest";
import { seconds } from "../../../src/base/units.ts";
import { broadcastLeave, joinCluster } from "../../../src/serf/join-leave.ts";
import { emptySnapshot, type NodeOptions } from "../../support/cluster/serf-cluster.ts";
import { createTestSerfContext, runTimers } from "../../support/cluster/serf-context.ts";
import { remoteState, SerfHarness } from "../../support/cluster/serf-harness.ts";
import { noBytes } from "../../support/cluster/swim-host.ts";

function startWithPeer(options: NodeOptions = {}): SerfHarness {
  const local = new SerfHarness(options);
  local.receiveAlive("a", 2);
  return local;
}

const takeIntents = (local: SerfHarness, kind: string) =>
  local.takeSerfSent().filter(({ message }) => message.kind === kind);

describe("joinCluster", () => {
  test.for([
    { replay: false, contacted: 1, state: "alive", intents: 1 },
    { replay: true, contacted: 0, state: "alive", intents: 0 },
    { replay: false, contacted: 1, state: "leaving", intents: 0 },
  ] as const)(
    "broadcasts $intents join intents after contacting $contacted nodes while $state",
    ({ contacted, intents, replay, state }) => {
      const [add, join, handleJoinIntent] = [vi.fn(), vi.fn(), vi.fn()];
      const ctx = createTestSerfContext({
        broadcasts: { add },
        swim: { join },
        membership: { handleJoinIntent },
      });
      const { localState } = ctx;
      expect(localState).toMatchObject({ isSeekingCluster: false });
      joinCluster(ctx, 5, [], replay ? "replay" : "skip", () => {});
      expect(localState).toMatchObject({
        now: 5,
        isSeekingCluster: true,
      });
      expect(ctx.userEvents.cutoff.isReplaying).toBe(replay);
      localState.state = state;
      join.mock.calls[0]?.[2]({ contacted, failures: [] });
      expect(localState).toMatchObject({ isSeekingCluster: contacted === 0 });
      expect(ctx.userEvents.cutoff.isReplaying).toBe(false);
      expect([add.mock.calls.length, handleJoinIntent.mock.calls.length]).toEqual([
        intents,
        intents,
      ]);
    },
  );
});

describe("a push/pull with a newer status of the local member", () => {
  test.for([
    { title: "is refuted after a second", ltime: 9, clock: 0, isRefuted: true },
    { title: "is not refuted if the snapshot explains it", ltime: 9, clock: 9, isRefuted: false },
    { title: "is not refuted if it is not newer", ltime: 0, clock: 0, isRefuted: false },
  ])("$title", ({ clock, isRefuted, ltime }) => {
    const local = startWithPeer({ snapshot: { ...emptySnapshot, clock } });
    local.pushPull(remoteState({ statusLtimes: new Map([["self", ltime]]) }));
    local.run(999);
    expect(takeIntents(local, "join")).toEqual([]);
    local.run(300);
    expect(takeIntents(local, "join").length > 0).toBe(isRefuted);
  });

  test("is refuted only once, and not after a leave", () => {
    const local = startWithPeer();
    for (const ltime of [8, 9])
      local.pushPull(remoteState({ statusLtimes: new Map([["self", ltime]]) }));
    local.run(1_300);
    expect(
      new Set(takeIntents(local, "join").map(({ message }) => JSON.stringify(message))).size,
    ).toBe(1);
    local.run(2_000);
    local.takeSent();
    local.pushPull(remoteState({ statusLtimes: new Map([["self", 20]]) }));
    local.serf.leave(local.cluster.now, () => {});
    local.run(1_300);
    expect(takeIntents(local, "join")).toEqual([]);
  });
});

test("emits the pending events before a leave completes, and completes a second leave at once", () => {
  const local = new SerfHarness({
    userQuiescentPeriod: seconds(9),
    userCoalescePeriod: seconds(9),
    quiescentPeriod: seconds(9),
    coalescePeriod: seconds(9),
  });
  const done = vi.fn();
  local.serf.userEvent(0, "deploy", noBytes, true);
  local.serf.leave(0, done);
  local.run(999);
  expect(done).not.toHaveBeenCalled();
  expect(local.cluster.runUntil(() => local.serf.state === "left", 100)).toBe(true);
  expect(local.node.events.map(({ kind }) => kind)).toEqual([
    "user",
    "member-join",
    "member-leave",
  ]);
  local.serf.leave(1_000, done);
  expect([done.mock.calls.length, local.serf.state, local.node.log.messagesAt("warn")]).toEqual([
    2,
    "left",
    [],
  ]);
  expect(() => local.serf.join(1_000, [], false, done)).toThrow("can't Join after Leave");
});

test.for([
  { activeCount: 1, result: [200, true] },
  { activeCount: 2, result: [5_000, false] },
])(
  "ends an unsent leave intent with $result if $activeCount members remain",
  ({ activeCount, result }) => {
    const ctx = createTestSerfContext({
      broadcasts: { add() {} },
      swim: { members: { activeCount } as never },
      membership: {
        left: new Map(),
        hasActivePeers: () => true,
        handleLeaveIntent: () => "rebroadcast",
      },
    });
    const done = vi.fn();
    broadcastLeave(ctx, 0, { node: "a", prune: false }, done);
    runTimers(ctx, seconds(9));
    expect(done.mock.calls).toEqual([result]);
  },
);
