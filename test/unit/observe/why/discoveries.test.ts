import { expect, test } from "vitest";
import type { AgentEvent } from "../../../../src/observe/agent-event.ts";
import { explainMemberHistory } from "../../../../src/observe/why/explain.ts";
import type { MemberReport } from "../../../../src/observe/why/member-report.ts";
import { plainFormatter } from "../reporting-cluster.ts";

const address = "10.0.0.2:7946";
const started: AgentEvent = { kind: "started", node: "web", address };
const appeared: AgentEvent = { kind: "appeared", node: "web", address, incarnation: 1 };
const returned: AgentEvent = { ...appeared, before: "left", incarnation: 2 };

/** Builds the report of an agent that started at `start`. All times are in seconds. */
function report(
  from: string,
  start: number,
  events: Readonly<Record<number, AgentEvent>>,
): MemberReport {
  return {
    from,
    historyStart: start * 1_000,
    events: Object.entries(events).map(([time, deed], seq) => {
      const at = Number(time) * 1_000;
      return { seq, at, until: at, times: 1, deed };
    }),
    roundTrips: [{ at: 900_000, rtt: 1 }],
    peerFailures: [],
    isComplete: true,
  };
}

const newcomer = report("new", 200, { 201: appeared });

test.for([
  {
    situation: "an older member saw the join",
    reports: [report("lb", 0, { 100: appeared }), newcomer],
    expected: ["lb@100"],
  },
  {
    situation: "the member's own agent is older",
    reports: [report("web", 100, { 100: started }), newcomer],
    expected: ["web@100"],
  },
  {
    situation: "the join is older than the reports",
    reports: [report("lb", 0, {}), newcomer],
    expected: [],
  },
  {
    situation: "the member returns later",
    reports: [report("lb", 0, { 100: appeared, 500: returned }), newcomer],
    expected: ["lb@500", "lb@100"],
  },
  {
    situation: "the member joins just after the newcomer",
    reports: [report("lb", 0, { 202: appeared }), newcomer],
    expected: ["new@201 lb@202"],
  },
  {
    situation: "the member returns just after the newcomer has joined",
    reports: [report("lb", 0, { 202: returned }), newcomer],
    expected: ["new@201 lb@202"],
  },
  { situation: "no other member reports", reports: [newcomer], expected: ["new@201"] },
])("reports the joins $expected if $situation", ({ expected, reports }) => {
  const { incidents } = explainMemberHistory("web", reports, plainFormatter);
  const joins = incidents.map(({ incident }) =>
    incident.events.map(({ at, from }) => `${from}@${at / 1_000}`).join(" "),
  );
  expect(joins).toEqual(expected);
});
