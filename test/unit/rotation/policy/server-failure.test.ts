import { expect, test } from "vitest";
import { InitialCheck } from "../../../../src/rotation/policy/initial-check.ts";
import { type DownPoolEntry, PoolEntry } from "../../../../src/rotation/policy/pool-entries.ts";
import {
  crossCheckFailureWithHealthChecks,
  getDrainDeadline,
  isPossibleFalseFailure,
  updateFailure,
} from "../../../../src/rotation/policy/server-failure.ts";
import {
  createServerFailure,
  type DownState,
  type OutState,
  type ServerFailure,
} from "../../../../src/rotation/policy/server-state.ts";
import { createPoolContext, makeEndpoint } from "../../../support/lb/pool-context.ts";

/** Creates a server that failed, and was released if its state says so, at time 1,000. */
function makeEntry(name: DownState["name"], changes: Partial<ServerFailure> = {}): DownPoolEntry {
  const failure = { ...createServerFailure("failed", 1_000), ...changes };
  const state = ["released", "dead"].includes(name)
    ? { name, failure, releasedAt: 1_000 }
    : { name, failure };
  return new PoolEntry(
    makeEndpoint("web1"),
    new InitialCheck(true, true),
    state as DownState,
  ) as DownPoolEntry;
}

const checkFailed = { checkFailed: true };

test.for([
  { title: "an unchecked failure", entry: makeEntry("failed"), expected: true },
  { title: "a dead server", entry: makeEntry("dead"), ctx: { isolated: true }, expected: false },
  { title: "a failed check", entry: makeEntry("failed", checkFailed), expected: false },
  {
    title: "a failed check during isolation",
    entry: makeEntry("held", checkFailed),
    ctx: { isolated: true },
    expected: true,
  },
  {
    title: "a released server with a failed check",
    entry: makeEntry("released", checkFailed),
    healthy: 0,
    expected: false,
  },
  { title: "a released server without one", entry: makeEntry("released"), expected: true },
  {
    title: "the last server, with a failed check",
    entry: makeEntry("failed", checkFailed),
    healthy: 0,
    expected: true,
  },
  {
    title: "a service's last server, with a failed check",
    entry: makeEntry("failed", checkFailed),
    ctx: { isService: true },
    healthy: 0,
    expected: false,
  },
  {
    title: "a service's last server, without one",
    entry: makeEntry("failed"),
    ctx: { isService: true },
    healthy: 0,
    expected: true,
  },
  {
    title: "a member that vanished within the window",
    entry: makeEntry("held", { reason: "vanished" }),
    ctx: { now: 600_999 },
    expected: true,
  },
  {
    title: "a member that vanished before the window",
    entry: makeEntry("held", { reason: "vanished" }),
    ctx: { now: 601_000 },
    expected: false,
  },
  {
    title: "a member that failed before the window",
    entry: makeEntry("held"),
    ctx: { now: 601_000 },
    expected: true,
  },
])(
  "isPossibleFalseFailure returns $expected for $title",
  ({ ctx, entry, expected, healthy = 1 }) => {
    expect(isPossibleFalseFailure(createPoolContext(ctx), entry, healthy)).toBe(expected);
  },
);

test.for([
  { title: "a passing check", entry: makeEntry("failed"), expected: true },
  {
    title: "the last moment of the dispute",
    entry: makeEntry("failed"),
    ctx: { now: 300_999 },
    expected: true,
  },
  { title: "an expired dispute", entry: makeEntry("held"), ctx: { now: 301_000 }, expected: false },
  {
    title: "an isolated agent",
    entry: makeEntry("failed"),
    ctx: { isolated: true },
    expected: false,
  },
  { title: "an orphaned address", entry: makeEntry("failed", { orphaned: true }), expected: false },
  { title: "a vanished member", entry: makeEntry("held", { reason: "vanished" }), expected: false },
  { title: "a dead server", entry: makeEntry("dead"), expected: false },
])("disputes a failure: $expected, for $title", ({ ctx: changes, entry, expected }) => {
  const ctx = createPoolContext(changes, "yes");
  expect(crossCheckFailureWithHealthChecks(ctx, entry, [])).toBe(expected);
  expect(ctx.deadlines).toEqual(expected ? [301_000] : []);
});

test.for([
  { title: "a failed member", entry: makeEntry("failed"), expected: true },
  {
    title: "a held server after the dispute",
    entry: makeEntry("held"),
    ctx: { now: 301_000 },
    expected: true,
  },
  {
    title: "a released server after the dispute",
    entry: makeEntry("released"),
    ctx: { now: 301_000 },
    expected: false,
  },
  {
    title: "a held server whose member vanished",
    entry: makeEntry("held", { reason: "vanished" }),
    expected: true,
  },
  {
    title: "a restored server",
    entry: makeEntry("restored", { reason: "vanished" }),
    expected: false,
  },
  { title: "a rejected member", entry: makeEntry("held", { reason: "refused" }), expected: false },
  {
    title: "an isolated agent",
    entry: makeEntry("held", checkFailed),
    ctx: { isolated: true },
    expected: false,
  },
  {
    title: "a retained server of an isolated agent",
    entry: makeEntry("retained", { reason: "left" }),
    ctx: { isolated: true },
    expected: true,
  },
  {
    title: "an agent that has just reconnected",
    entry: makeEntry("held"),
    ctx: { now: 4_999, reconnectedAt: 2_000 },
    expected: false,
    deadlines: [5_000],
  },
  {
    title: "an agent that reconnected 3 s ago",
    entry: makeEntry("held"),
    ctx: { now: 5_000, reconnectedAt: 2_000 },
    expected: true,
  },
])(
  "records a failed check: $expected, for $title",
  ({ ctx: changes, deadlines = [], entry, expected }) => {
    const ctx = createPoolContext(changes, "no");
    crossCheckFailureWithHealthChecks(ctx, entry, []);
    expect([entry.state.failure.checkFailed, ctx.deadlines]).toEqual([expected, deadlines]);
  },
);

test.for([
  { name: "released", result: "yes", othersHeld: 1, after: "dead" },
  { name: "held", result: "yes", othersHeld: 0, after: "dead" },
  { name: "held", result: "yes", othersHeld: 1, after: "held" },
  { name: "held", result: "unknown", othersHeld: 0, after: "held" },
] as const)(
  "makes a $name server $after if a check returns $result after a failed one ($othersHeld others held)",
  ({ after, name, othersHeld, result }) => {
    const entry = makeEntry(name, checkFailed);
    updateFailure(createPoolContext({}, result), entry, [
      entry,
      ...new Array(othersHeld).fill(makeEntry("held")),
    ]);
    expect(entry.state.name).toBe(after);
  },
);

test.for([
  { title: "an unconfirmed failure", entry: makeEntry("released"), now: 2_399, deadline: 2_400 },
  {
    title: "a check that has timed out",
    entry: makeEntry("released"),
    now: 2_400,
    deadline: undefined,
  },
  {
    title: "a dispute that ends first",
    entry: makeEntry("released", { at: -298_000 }),
    now: 1_000,
    deadline: 2_000,
  },
  {
    title: "an orphaned address",
    entry: makeEntry("released", { orphaned: true }),
    now: 9_000,
    deadline: 2_400,
  },
  {
    title: "a failed check",
    entry: makeEntry("released", checkFailed),
    now: 1_000,
    deadline: undefined,
  },
  { title: "a dead server", entry: makeEntry("dead"), now: 1_000, deadline: undefined },
])("drains until $deadline ms for $title", ({ deadline, entry, now }) => {
  expect(getDrainDeadline(createPoolContext({ now }), entry.state as OutState)).toBe(deadline);
});

test.for([
  { result: "yes", fingerprint: "404 other", after: "dead" },
  { result: "yes", fingerprint: "200 web", after: "restored" },
  { result: "yes", fingerprint: undefined, after: "restored" },
  { result: "no", fingerprint: "404 other", after: "restored" },
  { result: "unknown", fingerprint: undefined, after: "restored" },
] as const)(
  "makes a restored server $after if its check returns $result with the fingerprint $fingerprint",
  ({ after, fingerprint, result }) => {
    const entry = makeEntry("restored", { reason: "vanished" });
    entry.initialCheck.fingerprint = "200 web";
    const healthChecks = { result: () => result, fingerprint: () => fingerprint };
    updateFailure(createPoolContext({ healthChecks }), entry, []);
    expect(entry.state.name).toBe(after);
  },
);
