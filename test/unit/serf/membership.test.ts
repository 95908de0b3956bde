import { expect, test } from "vitest";
import type { MemberStatus } from "../../../src/base/cluster/member.ts";
import { TimerQueue } from "../../../src/base/time/timers.ts";
import { hours, minutes, seconds } from "../../../src/base/units.ts";
import { SerfCounters } from "../../../src/serf/counters.ts";
import { LamportClock } from "../../../src/serf/lamport-clock.ts";
import { Membership } from "../../../src/serf/membership.ts";
import type { DepartureCause } from "../../../src/swim/host.ts";
import { createTestSerfContext } from "../../support/cluster/serf-context.ts";
import { createSwimPeer } from "../../support/members.ts";
import { RecordedLog } from "../../support/recorded-log.ts";

class Fixture {
  readonly timers = new TimerQueue();
  readonly log = new RecordedLog();
  readonly clock = new LamportClock();
  readonly counters = new SerfCounters();
  readonly events: string[] = [];
  readonly membership: Membership;

  constructor(capacity?: number) {
    const { timers, log, clock, counters } = this;
    const parts = createTestSerfContext({
      timers,
      log,
      clocks: { member: clock },
      counters,
      emit: (event) => {
        if (!("members" in event)) return;
        for (const { name } of event.members) this.events.push(`${event.kind} ${name}`);
      },
    });
    this.membership = new Membership(parts, capacity);
    this.membership.handleJoin(0, createSwimPeer("self"));
    this.events.length = 0;
    this.log.lines.length = 0;
  }

  join(now: number, name: string, overrides = {}): void {
    this.membership.handleJoin(now, createSwimPeer(name, overrides));
  }

  markDead(now: number, name: string, cause: DepartureCause = "timeout"): void {
    this.membership.handleLeave(now, createSwimPeer(name), cause);
  }

  leaveIntent(now: number, node: string, ltime: number, { prune = false, staying = true } = {}) {
    const intent = { kind: "leave", ltime, node, prune } as const;
    return this.membership.handleLeaveIntent(now, intent, staying);
  }

  joinIntent(now: number, node: string, ltime: number): boolean {
    return this.membership.handleJoinIntent(now, { kind: "join", ltime, node });
  }

  status(name: string): MemberStatus | undefined {
    return this.membership.get(name)?.status;
  }

  /** Puts member `x` into `status` at time 0, starting from status Lamport time 5. */
  setupMember(status: "alive" | "leaving" | "failed" | "left"): void {
    this.join(0, "x");
    this.joinIntent(0, "x", 5);
    if (status === "failed") this.markDead(0, "x");
    if (status === "leaving" || status === "left") this.leaveIntent(0, "x", 5 + 1);
    if (status === "left") this.markDead(0, "x");
    this.events.length = 0;
    this.log.lines.length = 0;
  }
}

test.for([
  { before: "alive", after: "leaving", verdict: "rebroadcast", events: [] },
  { before: "leaving", after: "leaving", verdict: "rebroadcast", events: [] },
  { before: "failed", after: "left", verdict: "rebroadcast", events: ["member-leave x"] },
  { before: "left", after: "left", verdict: "rebroadcast", events: [] },
] as const)(
  "a leave intent changes a member's status from $before to $after",
  ({ before, after, verdict, events }) => {
    const fixture = new Fixture();
    fixture.setupMember(before);
    expect(fixture.leaveIntent(1, "x", 9)).toBe(verdict);
    expect(fixture.status("x")).toBe(after);
    expect(fixture.events).toEqual(events);
    // A duplicate of the intent is not rebroadcast.
    expect(fixture.leaveIntent(1, "x", 9)).toBe("ignore");
  },
);

test.for([
  { before: "alive", after: "alive" },
  { before: "leaving", after: "alive" },
  { before: "failed", after: "failed" },
  { before: "left", after: "left" },
] as const)(
  "a join intent changes a member's status from $before to $after without emitting an event",
  ({ before, after }) => {
    const fixture = new Fixture();
    fixture.setupMember(before);
    expect(fixture.joinIntent(1, "x", 9)).toBe(true);
    expect(fixture.status("x")).toBe(after);
    expect(fixture.events).toEqual([]);
    expect(fixture.joinIntent(1, "x", 9)).toBe(false);
  },
);

test.for(["leave", "join"] as const)(
  "ignores a %s intent that is not newer than the member's status time",
  (kind) => {
    const fixture = new Fixture();
    fixture.setupMember("alive");
    const rebroadcast =
      kind === "leave"
        ? fixture.leaveIntent(1, "x", 5) === "rebroadcast"
        : fixture.joinIntent(1, "x", 5);
    expect(rebroadcast).toBe(false);
    expect(fixture.status("x")).toBe("alive");
  },
);

test.for([
  { before: "alive", after: "failed", line: "EventMemberFailed: x 10.0.1.1" },
  { before: "leaving", after: "left", line: "EventMemberLeave: x 10.0.1.1" },
] as const)(
  "changes a member's status from $before to $after when SWIM declares it dead",
  ({ before, after, line }) => {
    const fixture = new Fixture();
    fixture.setupMember(before);
    fixture.markDead(1, "x");
    expect(fixture.status("x")).toBe(after);
    expect(fixture.log.messagesAt("info")).toEqual([line]);
  },
);

test.for(["failed", "left"] as const)(
  "logs a warning and changes nothing when SWIM declares dead a member that has already %s",
  (before) => {
    const fixture = new Fixture();
    fixture.setupMember(before);
    fixture.markDead(1, "x");
    expect(fixture.status("x")).toBe(before);
    expect(fixture.events).toEqual([]);
    expect(fixture.log.messagesAt("warn")).toHaveLength(1);
  },
);

test("logs a leave intent for a failed member as a forced leave", () => {
  const fixture = new Fixture();
  fixture.setupMember("failed");
  fixture.leaveIntent(1, "x", 9);
  expect(fixture.log.messagesAt("info")).toEqual(["EventMemberLeave (forced): x 10.0.1.1"]);
  expect([...fixture.membership.left.keys()]).toEqual(["x"]);
  expect([...fixture.membership.failed.keys()]).toEqual([]);
});

test.for(["failed", "left"] as const)(
  "restores a %s member with its new address and tags when it rejoins",
  (before) => {
    const fixture = new Fixture();
    fixture.setupMember(before);
    fixture.join(1, "x", { host: 7, tags: { role: "db" } });
    expect(fixture.membership.get("x")).toMatchObject({
      status: "alive",
      address: { ip: Uint8Array.of(10, 0, 1, 7) },
      tags: new Map([["role", "db"]]),
    });
    expect(fixture.log.messagesAt("info")).toEqual(["EventMemberJoin: x 10.0.1.7"]);
    expect(fixture.membership.left.size + fixture.membership.failed.size).toBe(0);
  },
);

test.for([
  { kind: "leave", status: "leaving" },
  { kind: "join", status: "alive" },
] as const)(
  "applies a buffered $kind intent on join, making the member $status",
  ({ kind, status }) => {
    const fixture = new Fixture();
    if (kind === "leave") expect(fixture.leaveIntent(0, "x", 7)).toBe("rebroadcast");
    else expect(fixture.joinIntent(0, "x", 7)).toBe(true);
    fixture.join(1, "x");
    expect(fixture.status("x")).toBe(status);
    expect(fixture.joinIntent(1, "x", 7)).toBe(false);
  },
);

test("rebroadcasts an intent for an unknown member only once", () => {
  const fixture = new Fixture();
  expect(fixture.leaveIntent(0, "x", 7)).toBe("rebroadcast");
  expect(fixture.leaveIntent(0, "x", 7)).toBe("ignore");
  expect(fixture.joinIntent(0, "x", 6)).toBe(false);
});

test("witnesses the Lamport time of every intent", () => {
  const fixture = new Fixture();
  fixture.leaveIntent(0, "x", 7);
  expect(fixture.clock.time).toBe(8);
  fixture.joinIntent(0, "y", 12);
  expect(fixture.clock.time).toBe(13);
});

test("refutes a leave intent about the local node unless it is leaving", () => {
  const fixture = new Fixture();
  expect(fixture.leaveIntent(0, "self", 7)).toBe("refute");
  expect(fixture.status("self")).toBe("alive");
  expect(fixture.leaveIntent(0, "self", 7, { staying: false })).toBe("rebroadcast");
  expect(fixture.status("self")).toBe("leaving");
});

test("applies a tag update and emits member-update", () => {
  const fixture = new Fixture();
  fixture.setupMember("leaving");
  fixture.membership.handleUpdate(1, createSwimPeer("x", { tags: { role: "db" } }));
  expect(fixture.membership.get("x")).toMatchObject({
    status: "leaving",
    tags: new Map([["role", "db"]]),
  });
  expect(fixture.events).toEqual(["member-update x"]);
  expect(fixture.log.messagesAt("info")).toEqual(["EventMemberUpdate: x"]);
});

test.for([
  { before: "alive", gone: "Failed" },
  { before: "leaving", gone: "Leave" },
] as const)(
  "emits a departure and a join when a member that is $before changes its address",
  (row) => {
    const fixture = new Fixture();
    fixture.setupMember(row.before);
    fixture.membership.handleUpdate(1, createSwimPeer("x", { host: 7 }));
    expect(fixture.status("x")).toBe(row.before);
    expect(fixture.events).toEqual([`member-${row.gone.toLowerCase()} x`, "member-join x"]);
    expect(fixture.log.messagesAt("info")).toEqual([
      `EventMember${row.gone}: x 10.0.1.1`,
      "EventMemberJoin: x 10.0.1.7",
    ]);
  },
);

test("ignores SWIM dead and update notifications for unknown members", () => {
  const fixture = new Fixture();
  fixture.markDead(0, "x");
  fixture.membership.handleUpdate(0, createSwimPeer("x"));
  expect(fixture.events).toEqual([]);
});

test.for([
  { away: seconds(60) - 1, flaps: 1 },
  { away: seconds(60), flaps: 0 },
])(
  "rejoining $away ms after a failure increments the flap counter by $flaps",
  ({ away, flaps }) => {
    const fixture = new Fixture();
    fixture.setupMember("failed");
    fixture.join(away, "x");
    expect(fixture.counters.flaps).toBe(flaps);
  },
);

test.for([
  { status: "failed", after: hours(24), kept: true },
  { status: "failed", after: hours(24) + 1, kept: false },
  { status: "left", after: hours(24), kept: true },
  { status: "left", after: hours(24) + 1, kept: false },
  { status: "alive", after: hours(24) + 1, kept: true },
  { status: "leaving", after: hours(24) + 1, kept: true },
] as const)(
  "reaps only failed or left members after 24 hours ($status for $after ms, kept: $kept)",
  (row) => {
    const fixture = new Fixture();
    fixture.setupMember(row.status);
    fixture.membership.reap(row.after);
    expect(fixture.status("x") !== undefined).toBe(row.kept);
    expect(fixture.events).toEqual(row.kept ? [] : ["member-reap x"]);
    expect(fixture.log.messagesAt("info")).toEqual(row.kept ? [] : ["EventMemberReap: x"]);
  },
);

test("does not restart the reap timeout on a forced leave", () => {
  const fixture = new Fixture();
  fixture.setupMember("failed");
  fixture.leaveIntent(hours(23), "x", 9);
  fixture.membership.reap(hours(24) + 1);
  expect(fixture.status("x")).toBeUndefined();
});

test.for([
  { before: "failed", events: ["member-leave x", "member-reap x"] },
  { before: "left", events: ["member-reap x"] },
] as const)("prunes a $before member immediately", ({ before, events }) => {
  const fixture = new Fixture();
  fixture.setupMember(before);
  fixture.leaveIntent(1, "x", 9, { prune: true });
  expect(fixture.status("x")).toBeUndefined();
  expect(fixture.events).toEqual(events);
  expect(fixture.membership.left.size + fixture.membership.failed.size).toBe(0);
  expect(fixture.log.messagesAt("info").at(-1)).toBe("EventMemberReap (forced): x 10.0.1.1");
});

test.for(["alive", "leaving"] as const)("prunes a member that is %s after 6 s", (before) => {
  const fixture = new Fixture();
  fixture.setupMember(before);
  fixture.leaveIntent(1, "x", 9, { prune: true });
  fixture.timers.runDue(6_000);
  expect(fixture.status("x")).toBe("leaving");
  fixture.timers.runDue(6_001);
  expect(fixture.status("x")).toBeUndefined();
  expect(fixture.events).toEqual(["member-leave x", "member-reap x"]);
});

test("cancels a prune if the member refutes the leave, and allows a later one", () => {
  const fixture = new Fixture();
  fixture.setupMember("alive");
  fixture.leaveIntent(1, "x", 9, { prune: true });
  fixture.joinIntent(2, "x", 10);
  fixture.timers.runDue(6_001);
  expect(fixture.status("x")).toBe("alive");
  fixture.leaveIntent(7_000, "x", 11, { prune: true });
  fixture.timers.runDue(13_000);
  expect(fixture.status("x")).toBeUndefined();
});

test("schedules only one timer for repeated prune requests", () => {
  const fixture = new Fixture();
  fixture.setupMember("alive");
  const timersBefore = fixture.timers.length;
  for (let ltime = 9; ltime < 100; ltime += 1) fixture.leaveIntent(1, "x", ltime, { prune: true });
  expect(fixture.timers.length).toBe(timersBefore + 1);
  fixture.timers.runDue(6_001);
  expect(fixture.timers.deadline()).toBeUndefined();
  expect(fixture.events).toEqual(["member-leave x", "member-reap x"]);
});

test("does not apply an old prune timer to a new member with the same name", () => {
  const fixture = new Fixture();
  fixture.setupMember("alive");
  fixture.leaveIntent(1, "x", 9, { prune: true });
  fixture.markDead(2, "x");
  fixture.leaveIntent(3, "x", 10, { prune: false });
  fixture.membership.reap(hours(25));
  fixture.join(hours(25), "x");
  fixture.leaveIntent(hours(25), "x", 11);
  fixture.timers.runDue(hours(26));
  expect(fixture.status("x")).toBe("leaving");
});

test("never prunes the local node", () => {
  const fixture = new Fixture();
  fixture.leaveIntent(0, "self", 9, { prune: true, staying: false });
  fixture.timers.runDue(seconds(60));
  expect(fixture.status("self")).toBe("leaving");
});

test("evicts the oldest departed member when the member list is full, and never evicts an active one", () => {
  const fixture = new Fixture(3);
  fixture.join(0, "a");
  fixture.join(0, "b");
  fixture.join(0, "c");
  expect(fixture.status("c")).toBeUndefined();
  expect(fixture.counters.membersRefused).toBe(1);
  fixture.markDead(1, "b");
  fixture.markDead(2, "a");
  fixture.join(3, "c");
  expect(fixture.status("b")).toBeUndefined();
  expect(fixture.status("a")).toBe("failed");
  expect(fixture.status("c")).toBe("alive");
});

test("keeps every member of a mass failure for five minutes, then only the newest 4,096", () => {
  const fixture = new Fixture();
  for (let index = 0; index < 4_098; index += 1) {
    fixture.join(0, `m${index}`);
    fixture.markDead(seconds(1), `m${index}`);
  }
  fixture.membership.reap(seconds(1) + minutes(5));
  expect(fixture.membership.failed.size).toBe(4_098);
  fixture.membership.reap(seconds(1) + minutes(5) + 1);
  expect(fixture.membership.failed.size).toBe(4_096);
  expect(["m1", "m2"].map((name) => fixture.status(name))).toEqual([undefined, "failed"]);
});

test.for([
  { status: "alive", active: 2, hasAlivePeers: true },
  { status: "leaving", active: 2, hasAlivePeers: false },
  { status: "failed", active: 1, hasAlivePeers: false },
  { status: "left", active: 1, hasAlivePeers: false },
] as const)(
  "has $active active members if its only peer is $status",
  ({ active, hasAlivePeers, status }) => {
    const fixture = new Fixture();
    fixture.setupMember(status);
    expect([fixture.membership.activeCount, fixture.membership.hasAlivePeers()]).toEqual([
      active,
      hasAlivePeers,
    ]);
  },
);

test("counts a flap from the time of the failure, and forgets a pending leave at a rejoin", () => {
  const fixture = new Fixture();
  fixture.join(0, "x");
  fixture.markDead(hours(1), "x");
  fixture.membership.setPendingLeave("x", { ltime: 9, incarnation: 1 });
  fixture.join(hours(1) + seconds(59), "x");
  fixture.markDead(hours(2), "x");
  expect([fixture.counters.flaps, fixture.status("x")]).toEqual([1, "failed"]);
});

test("evicts a left member before a failed one when the table is full", () => {
  const fixture = new Fixture(3);
  fixture.join(0, "failed");
  fixture.markDead(0, "failed");
  fixture.setupMember("left");
  fixture.join(0, "new");
  expect(["failed", "x"].map((name) => fixture.status(name))).toEqual(["failed", undefined]);
});

test.for([
  ["leave", "left", "member-leave x"],
  ["timeout", "failed", "member-failed x"],
] as const)(
  "a departure by %s without a leave intent marks the member as %s",
  ([cause, status, event]) => {
    const fixture = new Fixture();
    fixture.join(0, "x");
    fixture.markDead(1, "x", cause);
    expect(fixture.status("x")).toBe(status);
    expect(fixture.events).toEqual(["member-join x", event]);
  },
);

test("a request to reconnect does not apply to a leave after the member has rejoined", () => {
  const fixture = new Fixture();
  const { membership } = fixture;
  const intent = { kind: "leave", ltime: 3, node: "x", prune: false, reconnect: true };
  fixture.join(0, "x");
  membership.handleLeaveIntent(1, intent, true);
  fixture.markDead(1, "x", "leave");
  expect(membership.getReconnectTarget(2, "x")?.name).toBe("x");
  fixture.join(3, "x");
  // The intent of this leave is lost, so only SWIM reports it.
  fixture.markDead(4, "x", "leave");
  expect(fixture.status("x")).toBe("left");
  expect(membership.getReconnectTarget(5, "x")).toBeUndefined();
});
