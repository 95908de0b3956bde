import { expect, test } from "vitest";
import type { AgentEvent } from "../../../src/observe/agent-event.ts";
import type { MemberInfo } from "../../../src/observe/member-info.ts";
import type { HistoryEntryJson } from "../../../src/observe/server-sent-events.ts";
import {
  applyHistoryEntries,
  applyMemberUpdates,
  applyStreamEvent,
  initialPageState,
  type PageState,
} from "../../../src/page/state.ts";
import { createMemberInfo } from "../../support/members.ts";

type Update = (state: PageState) => PageState;

const advance = (state: PageState, update: Update): PageState => update(state);

function reduceAll(...updates: readonly Update[]): PageState {
  return updates.reduce(advance, initialPageState);
}

function setMembers(...members: readonly MemberInfo[]): Update {
  return (state) => applyMemberUpdates(state, "all", members);
}

function toEntry(seq: number, event: AgentEvent): HistoryEntryJson {
  return { seq, at: new Date(seq * 1_000).toISOString(), deed: event };
}

function streamEvent(seq: number, event: AgentEvent): Update {
  return (state) => applyStreamEvent(state, toEntry(seq, event));
}

const suspected = (by: string): AgentEvent => ({
  kind: "suspected",
  node: "web",
  by,
  incarnation: 1,
  unheard: false,
});

test("a full update replaces the member list, a partial update merges into it, and a reap removes the member", () => {
  const state = reduceAll(
    setMembers(createMemberInfo("a"), createMemberInfo("b")),
    setMembers(createMemberInfo("b")),
  );
  expect([...state.members.keys()]).toEqual(["b"]);
  const more = applyMemberUpdates(state, "some", [createMemberInfo("c")]);
  expect([...more.members.keys()]).toEqual(["b", "c"]);
  expect([...applyMemberUpdates(more, "reaped", [createMemberInfo("b")]).members.keys()]).toEqual([
    "c",
  ]);
});

test("keeps the object identity of an unchanged member", () => {
  const first = reduceAll(setMembers(createMemberInfo("a", { lastAckedAt: null })));
  const second = advance(first, setMembers(createMemberInfo("a", { lastAckedAt: null })));
  expect(second.members.get("a")).toBe(first.members.get("a"));
});

test("applies suspicion, refutation and failure events to the member immediately", () => {
  const suspectedState = reduceAll(
    setMembers(createMemberInfo("web")),
    streamEvent(1, suspected("a")),
    streamEvent(2, { kind: "confirmed", node: "web", by: "b", confirmations: 1 }),
  );
  expect(suspectedState.members.get("web")?.info.suspectedBy).toEqual(["a", "b"]);
  const cleared: AgentEvent = {
    kind: "cleared",
    node: "web",
    why: "refuted",
    incarnation: 2,
    after: 9,
  };
  expect(
    advance(suspectedState, streamEvent(3, cleared)).members.get("web")?.info.suspectedBy,
  ).toEqual([]);
  const gone: AgentEvent = {
    kind: "gone",
    node: "web",
    state: "failed",
    by: "a",
    why: "timeout",
    incarnation: 1,
    confirmations: 1,
  };
  const failed = advance(suspectedState, streamEvent(3, gone)).members.get("web")?.info;
  expect(failed).toMatchObject({ status: "failed", suspectedBy: [] });
  const leaving = advance(
    suspectedState,
    setMembers(createMemberInfo("web", { status: "leaving" })),
  );
  expect(advance(leaving, streamEvent(3, gone)).members.get("web")?.info.status).toBe("left");
});

test("deduplicates events received from both the history and the live stream, and clears them when the agent restarts", () => {
  const loadHistory: Update = (state) =>
    applyHistoryEntries(state, 0, [toEntry(7, suspected("a"))]);
  const state = reduceAll(
    loadHistory,
    streamEvent(7, suspected("a")),
    streamEvent(8, suspected("b")),
  );
  expect(state.history.map(({ seq }) => seq)).toEqual([7, 8]);
  const restarted = applyHistoryEntries(state, 0, []);
  const started: AgentEvent = { kind: "started", node: "n", address: "127.0.0.1:7946" };
  expect(advance(restarted, streamEvent(1, started)).history.length).toBe(1);
});

test("appends missed history entries after those already received", () => {
  const missed = [9, 10].map((seq) => toEntry(seq, suspected("b")));
  const known = reduceAll(streamEvent(7, suspected("a")), streamEvent(8, suspected("b")));
  const state = applyHistoryEntries(known, 8, missed);
  expect(state.history.map(({ seq }) => seq)).toEqual([7, 8, 9, 10]);
});

test("limits the number of stored history entries and RTT samples", () => {
  const loadHistory: Update = (state) =>
    applyHistoryEntries(
      state,
      0,
      Array.from({ length: 9_000 }, (_, seq) => toEntry(seq, suspected("a"))),
    );
  let state = reduceAll(loadHistory, streamEvent(9_001, suspected("b")));
  expect(state.history.length).toBe(4_096);
  expect(state.history.at(-1)?.seq).toBe(9_001);
  for (let rtt = 0; rtt < 100; rtt += 1) {
    state = advance(state, setMembers(createMemberInfo("a", { lastRttMillis: rtt })));
  }
  expect(state.members.get("a")?.rttSamples.length).toBe(60);
});
