import { expect, test } from "vitest";
import type { AgentEvent } from "../../../src/observe/agent-event.ts";
import { describeAgentEvent, sentenceToPlainText } from "../../../src/page/descriptions.ts";

const lost = {
  kind: "probe",
  node: "web",
  outcome: "lost",
  took: 1_000,
  helpers: ["a", "b"],
  nacks: 2,
  tcp: "silent",
  unheard: false,
} as const;

const gone = {
  kind: "gone",
  node: "web",
  state: "failed",
  by: "edge",
  why: "timeout",
  incarnation: 1,
  confirmations: 2,
} as const;

const handler = {
  kind: "handler",
  run: 1,
  script: "notify.sh",
  event: "member-failed",
  nodes: ["web"],
  count: 1,
  took: 84,
} as const;

const applied = {
  kind: "applied",
  balancer: "edge",
  way: "reload",
  took: 212,
  cause: "members changed",
  nodes: ["a", "b", "c", "d"],
  count: 40,
} as const;

const cases: readonly (readonly [AgentEvent, string])[] = [
  [
    { kind: "contested", node: "web", held: "10.0.0.1:7946", claimed: "10.0.0.2:7946" },
    "Duplicate node name web: Used by both 10.0.0.1:7946 and 10.0.0.2:7946; give each agent a unique name with -node",
  ],
  [
    lost,
    "Probe of web failed: Direct ping timed out; indirect ping sent via a and b (2 nacks); TCP connection established but no response received (the process may be frozen)",
  ],
  [
    { ...lost, helpers: [], nacks: 0, tcp: "untried", unheard: true },
    "Probe of web failed: No packets received from any member",
  ],
  [
    { ...lost, outcome: "tcp" },
    "web is only reachable over TCP: UDP packets are being blocked or dropped",
  ],
  [
    { ...lost, outcome: "helped" },
    "web is only reachable indirectly: Direct ping timed out; indirect ping sent via a and b",
  ],
  [{ ...lost, outcome: "late", took: 620 }, "Late ack from web: Received after 620 ms"],
  [
    { kind: "suspected", node: "web", by: "edge", incarnation: 1, unheard: false },
    "edge suspects web: Probe failed; the member will be marked as failed unless it refutes the suspicion in time",
  ],
  [
    { kind: "suspected", node: "web", by: "db", incarnation: 1, unheard: false },
    "db suspects web: Received through gossip",
  ],
  [
    { kind: "confirmed", node: "web", by: "db", confirmations: 1 },
    "db also suspects web: 1 confirmation",
  ],
  [
    { kind: "cleared", node: "web", why: "refuted", incarnation: 2, after: 1_400 },
    "web is no longer suspected: Refuted after 1.4 s",
  ],
  [
    { kind: "accused", node: "edge", by: "db", of: "dead", incarnation: 3 },
    "db reported this agent as dead: This agent refuted the report",
  ],
  [gone, "web failed: Suspicion timed out (2 confirmations)"],
  [{ ...gone, why: "refused" }, "web failed: Connection refused; the agent is not running"],
  [{ ...gone, why: "closed" }, "web failed: Connection closed; the agent stopped responding"],
  [{ ...gone, why: "told", by: "db" }, "web failed: Reported by db"],
  [{ ...gone, state: "left" }, "web left: Announced leave"],
  [
    { kind: "appeared", node: "web", address: "10.0.0.2:7946", incarnation: 1 },
    "web joined: Address 10.0.0.2:7946",
  ],
  [
    {
      kind: "appeared",
      node: "web",
      address: "10.0.0.3:7946",
      before: "failed",
      from: "10.0.0.2:7946",
      incarnation: 4,
    },
    "web rejoined: Address 10.0.0.3:7946 (was 10.0.0.2:7946); previous status: failed",
  ],
  [
    { kind: "told", event: "member-update", nodes: ["web"], count: 1, changes: ["a: 1 → 2"] },
    "web updated: a: 1 → 2",
  ],
  [
    {
      kind: "told",
      event: "member-update",
      nodes: ["a", "b"],
      count: 2,
      changes: ["x=1 added", "x=2 added"],
    },
    "a and b updated: a (x=1 added); b (x=2 added)",
  ],
  [
    { kind: "told", event: "member-join", nodes: ["a", "b", "c"], count: 3 },
    "Emitted member-join: a, b and c",
  ],
  [handler, "Handler notify.sh succeeded: Event member-failed (web), took 84 ms"],
  [
    { ...handler, failure: "exit status 2" },
    "Handler notify.sh failed: Event member-failed (web), took 84 ms: exit status 2",
  ],
  [
    applied,
    "Balancer edge reloaded the proxy: Trigger: members changed (a, b and 38 more), took 212 ms",
  ],
  [
    { ...applied, balancer: "handlers", target: "handlers", nodes: ["a"], count: 1 },
    "The handler pool's scripts succeeded: Trigger: members changed (a), took 212 ms",
  ],
  [
    { ...applied, target: "command", nodes: ["a"], count: 1 },
    "The reload command of balancer edge succeeded: Trigger: members changed (a), took 212 ms",
  ],
  [
    {
      ...applied,
      target: "virtual-ip",
      way: "runtime",
      cause: "10.0.0.9/24 taken: no holder",
      count: 0,
    },
    "Virtual IP 10.0.0.9/24 taken: no holder",
  ],
  [
    { ...applied, failure: "unknown keyword 'sever'", nodes: [], count: 0 },
    "Balancer edge failed to sync: unknown keyword 'sever'. Trigger: members changed",
  ],
  [
    { kind: "stalled", node: "edge", how: "paused", took: 2_300 },
    "This agent stalled for 2.3 s: The process received no CPU time because it or its host was paused or overloaded",
  ],
  [{ kind: "health", node: "edge", score: 0 }, "Local health recovered"],
  [
    { kind: "health", node: "edge", score: 3 },
    "Local health degraded (score 3): Probe timeouts are extended to avoid false suspicions",
  ],
];

test.for(cases)(
  "formats an agent event as a summary and a cause (case %#: %o)",
  ([event, expected]) => {
    const { summary, cause } = describeAgentEvent(event, "edge");
    expect(
      [sentenceToPlainText(summary), sentenceToPlainText(cause)].filter(Boolean).join(": "),
    ).toBe(expected);
  },
);

test("describes an unknown event by its kind", () => {
  expect(
    sentenceToPlainText(describeAgentEvent({ kind: "teleported" } as never, "edge").summary),
  ).toBe("teleported");
});
