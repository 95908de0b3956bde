import { expect, test } from "vitest";
import type { AgentEvent } from "../../../../src/observe/agent-event.ts";
import type { Diagnosis } from "../../../../src/observe/why/diagnosis.ts";
import { explainMemberHistory } from "../../../../src/observe/why/explain.ts";
import type { MemberReport, PeerFailure } from "../../../../src/observe/why/member-report.ts";
import type { ProbeTimeoutObservation } from "../../../../src/swim/observation.ts";
import { plainFormatter } from "../reporting-cluster.ts";

/**
 * Builds a member report with `events` one second apart, starting at 100 s, and acks at the given
 * times.
 */
function report(
  from: string,
  events: readonly AgentEvent[],
  { acks = [], losses = [] }: { acks?: readonly number[]; losses?: readonly PeerFailure[] } = {},
): MemberReport {
  return {
    from,
    historyStart: 0,
    events: events.map((deed, index) => {
      const at = 100_000 + 1_000 * index;
      return { seq: index + 1, at, until: at, times: 1, deed };
    }),
    roundTrips: acks.map((at) => ({ at, rtt: 1 })),
    peerFailures: losses,
    isComplete: true,
  };
}

function diagnose(...reports: readonly MemberReport[]): Diagnosis | undefined {
  return explainMemberHistory("web", reports, plainFormatter).incidents[0]?.diagnosis;
}

const probe = (overrides: Partial<ProbeTimeoutObservation>): AgentEvent => ({
  kind: "probe",
  node: "web",
  outcome: "lost",
  took: 1_000,
  helpers: ["h"],
  nacks: 1,
  tcp: "unreachable",
  unheard: false,
  ...overrides,
});

const suspected = (by: string, overrides: object = {}): AgentEvent => ({
  kind: "suspected",
  node: "web",
  by,
  incarnation: 1,
  unheard: false,
  ...overrides,
});

const cleared: AgentEvent = {
  kind: "cleared",
  node: "web",
  why: "refuted",
  incarnation: 2,
  after: 900,
};

const moved = (from: string, to: string): AgentEvent => ({
  kind: "moved",
  node: "web",
  from: `10.0.0.${from}:7946`,
  to: `10.0.0.${to}:7946`,
  incarnation: 1,
});

const strayed: AgentEvent = {
  kind: "strayed",
  node: "web",
  held: "10.0.0.1:7946",
  seen: "10.0.0.2:7946",
};

const loss = (node: string, how: PeerFailure["outcome"], unheard = false): PeerFailure => ({
  node,
  outcome: how,
  wasIsolated: unheard,
  at: 100_500,
});

const emptyReport: MemberReport = report("b", []);

const contested: AgentEvent = {
  kind: "contested",
  node: "web",
  held: "10.0.0.1:7946",
  claimed: "10.0.0.2:7946",
};

const cases: [string, readonly MemberReport[], Partial<Diagnosis>][] = [
  [
    "two agents with the same name",
    [report("a", [moved("1", "2"), moved("2", "1"), moved("1", "2")]), emptyReport],
    { cause: "contested", confidence: "likely" },
  ],
  [
    "two responsive agents with the same name",
    [report("a", [contested]), report("b", [contested])],
    { cause: "contested", confidence: "certain" },
  ],
  [
    "a member replaced before its failure was detected",
    [report("a", [moved("1", "2")]), emptyReport],
    { cause: "moved" },
  ],
  [
    "a member that announced an address change",
    [report("a", [probe({}), suspected("a"), moved("1", "2")]), report("web", [moved("1", "2")])],
    {
      cause: "moved",
      summary:
        "The address of web changed from 10.0.0.1:7946 to 10.0.0.2:7946 while the agent was running.",
    },
  ],
  [
    "a member that still advertises its old address",
    [report("a", [probe({}), suspected("a")]), report("web", [strayed])],
    {
      cause: "moved",
      confidence: "certain",
      summary: "web is at 10.0.0.2:7946 but advertises 10.0.0.1:7946.",
    },
  ],
  [
    "an unresponsive member whose packets come from another address",
    [report("a", [probe({}), suspected("a"), strayed]), emptyReport],
    { cause: "moved", confidence: "likely" },
  ],
  [
    "another process at the member's address",
    [report("a", [probe({ tcp: "closed" }), suspected("a")]), emptyReport],
    { cause: "stranger" },
  ],
  [
    "a killed container, which closed its connection and became unreachable",
    [
      report("a", [
        probe({}),
        suspected("a"),
        {
          kind: "gone",
          node: "web",
          state: "failed",
          by: "a",
          why: "closed",
          incarnation: 1,
          confirmations: 0,
        },
      ]),
    ],
    { cause: "process-gone", summary: "The agent on web exited, or its container was killed." },
  ],
  [
    "a firewall that rejects TCP to a running agent",
    [
      report("a", [probe({ tcp: "refused" }), suspected("a"), cleared]),
      report("web", [{ kind: "health", node: "web", score: 1 }]),
    ],
    { cause: "path", members: ["a"] },
  ],
  [
    "late acks at several members",
    [
      report("a", [probe({ outcome: "late", took: 700 }), probe({ outcome: "late", took: 800 })]),
      report("b", [probe({ outcome: "late", took: 900 })]),
    ],
    { cause: "overloaded", confidence: "likely" },
  ],
  [
    "a suspecting member with delayed timers",
    [report("a", [probe({ delay: 800 }), suspected("a"), cleared]), emptyReport],
    { cause: "accuser", members: ["a"] },
  ],
  [
    "a suspecting member with packet loss to other peers",
    [
      report("a", [probe({ outcome: "helped" }), probe({ outcome: "helped" })], {
        losses: [loss("b", "helped"), loss("c", "helped")],
      }),
      report("b", [], { acks: [100_200] }),
    ],
    { cause: "accuser", members: ["a"] },
  ],
  [
    "intermittent packet loss seen by most members",
    ["a", "b", "c", "d"].map((from) => report(from, [probe({ outcome: "helped" })])),
    { cause: "path", members: [] },
  ],
  [
    "UDP blocked for a single peer",
    [
      report("a", [probe({ outcome: "tcp", tcp: "acked" }), probe({ outcome: "tcp" })]),
      report("b", [], { acks: [100_200] }),
    ],
    { cause: "udp-blocked", members: ["a"] },
  ],
  [
    "a refuted suspicion raised only by members without history",
    [report("a", [suspected("serf1"), cleared])],
    { cause: "path", confidence: "possible", members: ["serf1"] },
  ],
  [
    "a refuted suspicion learned from a push/pull",
    [report("a", [suspected("a", { exchanged: true }), cleared])],
    { cause: "unknown" },
  ],
  [
    "a member without history that rejoined after refusing connections",
    [
      report("a", [
        probe({ tcp: "refused" }),
        suspected("a"),
        {
          kind: "appeared",
          node: "web",
          address: "10.0.0.1:7946",
          before: "failed",
          incarnation: 3,
        },
      ]),
    ],
    { cause: "restarted", confidence: "likely" },
  ],
];

test.for(cases)("diagnoses the cause for %s", ([, reports, expected]) => {
  expect(diagnose(...reports)).toMatchObject(expected);
});

test("reports no incident for an empty event history or for just two late acks", () => {
  expect(diagnose(emptyReport)).toBeUndefined();
  const late = [probe({ outcome: "late" }), probe({ outcome: "late" })];
  expect(diagnose(report("a", late), emptyReport)).toBeUndefined();
});

test("diagnoses events ten minutes apart as separate incidents", () => {
  const before = report("a", [suspected("a"), cleared]);
  const tenMinutes = 600_000;
  const [first] = report("a", [probe({ tcp: "refused" })]).events;
  if (first === undefined) throw new Error("no fact");
  const later = { ...first, seq: 9, at: first.at + tenMinutes, until: first.at + tenMinutes };
  const reports = [{ ...before, events: [...before.events, later] }];
  const causes = explainMemberHistory("web", reports, plainFormatter).incidents.map(
    ({ diagnosis }) => diagnosis.cause,
  );
  expect(causes).toEqual(["process-gone", "path"]);
});

test("reports 'paused' instead of 'restarted' for a stall right after a member's first start", () => {
  const identity = { node: "web", address: "10.0.0.4:7946" };
  const joined: AgentEvent = { kind: "appeared", ...identity, incarnation: 1 };
  const rejoined: AgentEvent = { ...joined, incarnation: 2, before: "failed" };
  const selfReport = report("web", [{ kind: "started", ...identity }]);
  expect(
    diagnose(selfReport, report("a", [joined, probe({ tcp: "silent" }), rejoined]))?.cause,
  ).toBe("paused");
  expect(diagnose(selfReport, report("a", [rejoined]))?.cause).toBe("restarted");
});

test("does not diagnose one-way loss from pings in flight when a partition heals", () => {
  const lost = probe({ tcp: "unreachable", took: 1_500 });
  const lostWithTraffic = probe({ tcp: "unreachable", took: 1_500, heard: true });
  const rejoined: AgentEvent = {
    kind: "appeared",
    node: "web",
    address: "10.0.0.4:7946",
    incarnation: 2,
    before: "failed",
  };
  const getCause = (...events: AgentEvent[]) =>
    diagnose(report("a", events), report("b", events))?.cause;
  expect(getCause(lost, lostWithTraffic, rejoined)).toBe("one-way");
  expect(getCause(lost, rejoined, lostWithTraffic)).not.toBe("one-way");
});

const left = { kind: "gone", node: "web", state: "left", by: "web", why: "told" };
const killed = { ...left, state: "failed", by: "a", why: "refused" };
const returned = { kind: "appeared", node: "web", address: "10.0.0.4:7946", before: "left" };

test.for([
  ["leaves again", [left, returned, left], ["left", "restarted"]],
  ["is killed", [left, returned, killed], ["process-gone", "restarted"]],
  ["leaves its new address", [moved("1", "2"), left], ["left", "moved"]],
  ["restarts again", [left, returned, left, returned], ["restarted"]],
])("explains the latest change of a member that restarts and %s", ([, events, causes]) => {
  const { incidents } = explainMemberHistory("web", [report("a", events)], plainFormatter);
  expect(incidents.map(({ diagnosis }) => diagnosis.cause)).toEqual(causes);
});

const gone = (why: string): AgentEvent => ({
  kind: "gone",
  node: "web",
  state: why === "told" ? "left" : "failed",
  by: why === "told" ? "web" : "a",
  why,
  incarnation: 2,
  confirmations: 0,
});
const appeared: AgentEvent = {
  kind: "appeared",
  node: "web",
  address: "10.0.0.1:7946",
  before: "failed",
  incarnation: 3,
};
const late = probe({ outcome: "late", took: 900 });
const tcpOnly = probe({ outcome: "tcp", tcp: "acked" });
const pause = [probe({ tcp: "silent" }), suspected("a"), cleared];
const crash = [probe({ tcp: "refused" }), suspected("a"), gone("refused")];

test.for([
  { title: "a late ack and a crash", events: [late, ...crash], incidents: ["process-gone at 1"] },
  {
    title: "several late acks and a crash",
    events: [late, late, late, ...crash],
    incidents: ["process-gone at 3", "overloaded at 0"],
  },
  {
    title: "a pause and a crash",
    events: [...pause, ...crash],
    incidents: ["process-gone at 3", "paused at 0"],
  },
  {
    title: "a pause and the loss of the host",
    events: [...pause, probe({}), suspected("a"), gone("timeout")],
    incidents: ["host-gone at 3", "paused at 0"],
  },
  {
    title: "a pause and a leave",
    events: [...pause, gone("told")],
    incidents: ["left at 3", "paused at 0"],
  },
  {
    title: "a pause, a crash and a restart",
    events: [...pause, ...crash, appeared],
    incidents: ["restarted at 3", "paused at 0"],
  },
  {
    title: "a pause and blocked UDP",
    events: [...pause, tcpOnly, tcpOnly],
    incidents: ["udp-blocked at 3", "paused at 0"],
  },
  {
    title: "a restart and blocked UDP",
    events: [...crash, appeared, tcpOnly, tcpOnly],
    incidents: ["udp-blocked at 4", "restarted at 0"],
  },
  {
    title: "a pause that ends during a TCP probe",
    events: [...pause, tcpOnly],
    incidents: ["paused at 0"],
  },
  {
    title: "two restarts",
    events: [...crash, appeared, ...crash, appeared],
    incidents: ["restarted at 0"],
  },
])("dates $title as $incidents", ({ events, incidents }) => {
  const explanation = explainMemberHistory("web", [report("a", events)], plainFormatter);
  expect(
    explanation.incidents.map(
      ({ diagnosis, incident }) => `${diagnosis.cause} at ${(incident.begin - 100_000) / 1_000}`,
    ),
  ).toEqual(incidents);
});
