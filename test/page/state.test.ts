import { expect, test } from "vitest";
import type { AgentEvent } from "../../src/observe/deed.js";
import type { MemberInfo } from "../../src/observe/member-info.js";
import type { HistoryEntryJson } from "../../src/observe/topics.js";
import {
  applyHistory,
  applyMembers,
  applyStreamEvent,
  initialPageState,
  type PageState,
} from "../../src/page/state.js";
import { memberInfo } from "../support/scripted-agent.js";

type Input = (state: PageState) => PageState;

const advance = (state: PageState, input: Input): PageState => input(state);

function after(...inputs: readonly Input[]): PageState {
  return inputs.reduce(advance, initialPageState);
}

function everybody(...members: readonly MemberInfo[]): Input {
  return (state) => applyMembers(state, "all", members);
}

function timed(seq: number, deed: AgentEvent): HistoryEntryJson {
  return { seq, at: new Date(seq * 1_000).toISOString(), deed };
}

function happened(seq: number, deed: AgentEvent): Input {
  return (state) => applyStreamEvent(state, timed(seq, deed));
}

const suspected = (by: string): AgentEvent => ({
  kind: "suspected",
  node: "web",
  by,
  incarnation: 1,
  unheard: false,
});

test("a full update replaces members, a partial one upserts and a reap removes", () => {
  const state = after(everybody(memberInfo("a"), memberInfo("b")), everybody(memberInfo("b")));
  expect([...state.members.keys()]).toEqual(["b"]);
  const more = applyMembers(state, "some", [memberInfo("c")]);
  expect([...more.members.keys()]).toEqual(["b", "c"]);
  expect([...applyMembers(more, "forgotten", [memberInfo("b")]).members.keys()]).toEqual(["c"]);
});

test("keeps the object identity of an unchanged member", () => {
  const first = after(everybody(memberInfo("a", { lastAckedAt: null })));
  const second = advance(first, everybody(memberInfo("a", { lastAckedAt: null })));
  expect(second.members.get("a")).toBe(first.members.get("a"));
});

test("applies suspicion, refutation and failure events to the member immediately", () => {
  const begun = after(
    everybody(memberInfo("web")),
    happened(1, suspected("a")),
    happened(2, { kind: "confirmed", node: "web", by: "b", confirmations: 1 }),
  );
  expect(begun.members.get("web")?.info.suspectedBy).toEqual(["a", "b"]);
  const cleared: AgentEvent = {
    kind: "cleared",
    node: "web",
    why: "refuted",
    incarnation: 2,
    after: 9,
  };
  expect(advance(begun, happened(3, cleared)).members.get("web")?.info.suspectedBy).toEqual([]);
  const gone: AgentEvent = {
    kind: "gone",
    node: "web",
    state: "failed",
    by: "a",
    why: "timeout",
    incarnation: 1,
    confirmations: 1,
  };
  const failed = advance(begun, happened(3, gone)).members.get("web")?.info;
  expect(failed).toMatchObject({ status: "failed", suspectedBy: [] });
  const leaving = advance(begun, everybody(memberInfo("web", { status: "leaving" })));
  expect(advance(leaving, happened(3, gone)).members.get("web")?.info.status).toBe("left");
});

test("deduplicates entries from the history and the stream, and resets after an agent restart", () => {
  const past: Input = (state) => applyHistory(state, 0, [timed(7, suspected("a"))]);
  const state = after(past, happened(7, suspected("a")), happened(8, suspected("b")));
  expect(state.history.map(({ seq }) => seq)).toEqual([7, 8]);
  const anew = applyHistory(state, 0, []);
  const started: AgentEvent = { kind: "started", node: "n", address: "127.0.0.1:7946" };
  expect(advance(anew, happened(1, started)).history.length).toBe(1);
});

test("appends missed entries after the known ones", () => {
  const missed = [9, 10].map((seq) => timed(seq, suspected("b")));
  const known = after(happened(7, suspected("a")), happened(8, suspected("b")));
  const state = applyHistory(known, 8, missed);
  expect(state.history.map(({ seq }) => seq)).toEqual([7, 8, 9, 10]);
});

test("caps the history and the RTT samples", () => {
  const past: Input = (state) =>
    applyHistory(
      state,
      0,
      Array.from({ length: 9_000 }, (_, seq) => timed(seq, suspected("a"))),
    );
  let state = after(past, happened(9_001, suspected("b")));
  expect(state.history.length).toBe(4_096);
  expect(state.history.at(-1)?.seq).toBe(9_001);
  for (let rtt = 0; rtt < 100; rtt += 1) {
    state = advance(state, everybody(memberInfo("a", { lastRttMillis: rtt })));
  }
  expect(state.members.get("a")?.rttSamples.length).toBe(60);
});

test("describes the last change of tags and address", () => {
  const state = after(
    everybody(memberInfo("a", { tags: { role: "web", old: "1" } })),
    everybody(memberInfo("a", { tags: { role: "db", zone: "b" }, address: "10.0.0.9:1" })),
  );
  expect(state.members.get("a")?.change?.description).toBe(
    "10.0.0.1:7946 → 10.0.0.9:1, role: web → db, old=1 removed, zone=b added",
  );
});
