import { expect, test } from "vitest";
import type { Member, MemberEventKind } from "../../../src/base/cluster/member.ts";
import type { UserEvent } from "../../../src/serf/events.ts";
import type { SerfResourceCounts } from "../../../src/serf/stats.ts";
import { SwimCounters } from "../../../src/swim/counters.ts";
import type { SwimMember } from "../../../src/swim/members/member.ts";
import { encodeText } from "../../../src/wire/text.ts";
import { createMember } from "../../support/members.ts";
import {
  type CheckedProcess,
  checkBounds,
  checkPacket,
  checkSelf,
  clockCheck,
  DeliveryCheck,
  incarnationCheck,
  sequenceCheck,
  Violation,
} from "../../support/trial/checkers.ts";

const address1 = { ip: Uint8Array.of(10, 0, 0, 1), port: 7946 };
const address2 = { ip: Uint8Array.of(10, 0, 0, 2), port: 7946 };

const baseStats = {
  members: 2,
  failed: 0,
  left: 0,
  healthScore: 0,
  memberTime: 5,
  eventTime: 5,
  queryTime: 5,
  intentQueue: 0,
  eventQueue: 0,
  queryQueue: 0,
  encrypted: false,
  coordinateResets: 0,
};

const baseCounts: SerfResourceCounts = {
  pendingAcks: 1,
  openStreams: 1,
  questions: 0,
  inquiries: 0,
  timers: 12,
  coordinates: 2,
  intents: 0,
  eventBytes: 0,
  queriesRemembered: 0,
  queriesRunning: 0,
  queriesOpen: 0,
  namesTold: 2,
};

/** A fake process named `a` whose state the tests set directly. */
class FakeProcess implements CheckedProcess {
  readonly name = "a";
  readonly #members = new Map<string, SwimMember>();
  readonly #counters = new SwimCounters();
  stats = { ...baseStats };
  queuedClaims = 0;
  state: "alive" | "leaving" = "alive";
  holdings = { ...baseCounts };

  setMember(name: string, overrides: Partial<SwimMember> = {}): void {
    this.#counters.aliveClaims += 1;
    this.#members.set(name, {
      name,
      address: address1,
      meta: new Uint8Array(),
      versions: new Uint8Array(6),
      incarnation: 1,
      state: "alive",
      changedAt: 0,
      ...overrides,
    });
  }

  get serf(): CheckedProcess["serf"] {
    const { holdings, queuedClaims, state, stats } = this;
    return {
      resourceCounts: () => holdings,
      queuedBroadcasts: queuedClaims,
      state,
      swimCounters: this.#counters,
      stats: () => stats,
      swimMembers: () => this.#members.values(),
    };
  }
}

test.for([
  { label: "of a live member", before: {}, now: 99_000, mayDecrease: false },
  {
    label: "of a member that died just now",
    before: { state: "dead" },
    now: 9_000,
    mayDecrease: false,
  },
  {
    label: "of a member that died long ago",
    before: { state: "dead" },
    now: 31_000,
    mayDecrease: true,
  },
  { label: "of a member that moved", before: { address: address2 }, now: 1, mayDecrease: true },
] as const)(
  "incarnationCheck allows the incarnation $label to decrease only if the protocol permits it",
  ({ before, now, mayDecrease }) => {
    const process = new FakeProcess();
    const check = incarnationCheck(process, 30_000);
    process.setMember("b", { incarnation: 7, ...before });
    check(0);
    process.setMember("b", { incarnation: 6 });
    const runCheck = (): void => check(now);
    if (mayDecrease) expect(runCheck).not.toThrow();
    else expect(runCheck).toThrow("a held b");
  },
);

test.for(["memberTime", "eventTime", "queryTime"] as const)(
  "clockCheck rejects a decrease of %s",
  (clock) => {
    const process = new FakeProcess();
    const check = clockCheck(process);
    check();
    process.stats = { ...baseStats, [clock]: 6 };
    check();
    process.stats = baseStats;
    expect(check).toThrow(Violation);
  },
);

test("clockCheck rejects a clock below the recovered snapshot value", () => {
  const recovered = { alive: new Map(), clock: 6, eventClock: 0, queryClock: 0 };
  expect(clockCheck(new FakeProcess(), recovered)).toThrow("a: 6, 0, 0 became 5, 5, 5");
});

test.for([
  { label: "members", parts: { stats: { ...baseStats, members: 4 } } },
  { label: "queued claims", parts: { queuedClaims: 7 } },
  { label: "queued events", parts: { stats: { ...baseStats, eventQueue: 11 } } },
  { label: "queued queries", parts: { stats: { ...baseStats, queryQueue: 14 } } },
  ...Object.keys(baseCounts).map((label) => ({
    label,
    parts: { holdings: { ...baseCounts, [label]: 10_000 } },
  })),
])("checkBounds rejects too many $label", ({ parts, label }) => {
  const bounds = { names: 3, messages: 10 };
  const process = new FakeProcess();
  expect(() => checkBounds(process, bounds)).not.toThrow();
  Object.assign(process, parts);
  expect(() => checkBounds(process, bounds)).toThrow(label);
});

test("checkSelf rejects a node that marks itself dead unless it is leaving", () => {
  const process = new FakeProcess();
  process.setMember("a", { state: "dead" });
  expect(() => checkSelf(process)).toThrow("a holds itself for dead");
  process.state = "leaving";
  expect(() => checkSelf(process)).not.toThrow();
});

test.for([
  { bytes: 0, fine: false },
  { bytes: 1_405, fine: true },
  { bytes: 1_406, fine: false },
])(
  "checkPacket validates the size of a $bytes-byte packet (accepted: $fine)",
  ({ bytes, fine }) => {
    const send = (): void => checkPacket("a", new Uint8Array(bytes));
    if (fine) expect(send).not.toThrow();
    else expect(send).toThrow(Violation);
  },
);

const user = (name: string, ltime: number, text = ""): UserEvent => ({
  kind: "user",
  name,
  ltime,
  payload: encodeText(text),
  coalesce: false,
});

test("DeliveryCheck rejects a duplicate event, also across a restart with a snapshot", () => {
  const check = new DeliveryCheck("a", undefined);
  check.record(user("x", 3));
  check.record(user("y", 3));
  expect(() => check.record(user("x", 4))).toThrow("a was told x twice");
  const recovered = { alive: new Map(), clock: 0, eventClock: 3, queryClock: 0 };
  const restarted = new DeliveryCheck("a", recovered);
  restarted.record(user("z", 4));
  expect(() => restarted.record(user("x", 3))).toThrow("a was told x at 3, recorded were 3");
});

test("DeliveryCheck distinguishes events by payload and tracks the latest per name", () => {
  const check = new DeliveryCheck("a", undefined);
  check.record(user("x", 3, "one"));
  expect(() => check.record(user("x", 4, "two"))).not.toThrow();
  expect(check.wasDelivered("x one")).toBe(true);
  expect(check.wasDelivered("x three")).toBe(false);
  expect(check.wasDeliveredSince("x", 4)).toBe(true);
  expect(check.wasDeliveredSince("x", 5)).toBe(false);
});

const member = (address = address1): Member => ({ ...createMember("b"), address });

test.for<{ kinds: MemberEventKind[]; last: MemberEventKind; fine: boolean; moved?: boolean }>([
  { kinds: [], last: "member-join", fine: true },
  { kinds: [], last: "member-update", fine: false },
  { kinds: [], last: "member-leave", fine: false },
  { kinds: [], last: "member-failed", fine: false },
  { kinds: [], last: "member-reap", fine: false },
  { kinds: ["member-join"], last: "member-join", fine: false },
  { kinds: ["member-join"], last: "member-join", moved: true, fine: false },
  { kinds: ["member-join", "member-failed"], last: "member-join", moved: true, fine: true },
  { kinds: ["member-join"], last: "member-update", fine: true },
  { kinds: ["member-join"], last: "member-update", moved: true, fine: false },
  { kinds: ["member-join"], last: "member-failed", moved: true, fine: false },
  { kinds: ["member-join"], last: "member-reap", fine: false },
  { kinds: ["member-join", "member-failed"], last: "member-failed", fine: false },
  { kinds: ["member-join", "member-failed"], last: "member-leave", fine: true },
  { kinds: ["member-join", "member-failed"], last: "member-update", fine: false },
  { kinds: ["member-join", "member-leave"], last: "member-failed", fine: false },
  { kinds: ["member-join", "member-leave"], last: "member-join", fine: true },
  { kinds: ["member-join", "member-leave"], last: "member-reap", fine: true },
  { kinds: ["member-join", "member-failed", "member-reap"], last: "member-failed", fine: false },
])(
  "sequenceCheck validates a $last event that follows $kinds (accepted: $fine)",
  ({ kinds, last, fine, moved }) => {
    const check = sequenceCheck("a");
    for (const kind of kinds) check({ kind, members: [member()] });
    const deliver = (): void =>
      check({ kind: last, members: [member(moved ? address2 : address1)] });
    if (fine) expect(deliver).not.toThrow();
    else expect(deliver).toThrow(`a was told ${last} of b`);
  },
);
