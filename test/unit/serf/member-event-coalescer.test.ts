import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import type { Member, MemberEventKind } from "../../../src/base/cluster/member.ts";
import type { MemberEvent } from "../../../src/serf/events.ts";
import { createTestSerfContext, runTimers } from "../../support/cluster/serf-context.ts";
import { createSerfPeer } from "../../support/members.ts";

class Fixture {
  readonly events: MemberEvent[] = [];
  readonly #ctx = createTestSerfContext({
    config: { coalescePeriod: 3_000, quiescentPeriod: 1_000 },
    emit: (event) => void this.events.push(event as MemberEvent),
  });
  readonly coalescer = this.#ctx.memberEvents;
  readonly #members = new Map<string, Member>();

  change(kind: MemberEventKind, member: Member): void {
    const before = this.#members.get(member.name);
    this.#members.set(member.name, member);
    const { now } = this.#ctx.localState;
    this.coalescer.handle(now, before === undefined ? { kind, member } : { kind, member, before });
  }

  advance(duration: number): void {
    runTimers(this.#ctx, this.#ctx.localState.now + duration);
  }

  /** Applies `changes` within one window and returns the events emitted at its end. */
  window(changes: readonly (readonly [MemberEventKind, Member])[]): string[] {
    for (const [kind, member] of changes) this.change(kind, member);
    this.coalescer.flush(0);
    return this.events.splice(0).map(formatEvent);
  }
}

function formatEvent({ kind, members }: MemberEvent): string {
  const descriptions = members.map(({ address, name, tags }) => {
    const shown = [...tags].map(([tag, value]) => ` ${tag}=${value}`).join("");
    return `${name}@${formatAddress(address)}${shown}`;
  });
  return `${kind} ${descriptions.join(", ")}`;
}

const a = createSerfPeer("a");
const moved = createSerfPeer("a", { host: 2 });
const movedPort = createSerfPeer("a", { port: 7947 });
const tagged = createSerfPeer("a", { tags: { role: "db" } });

describe("cases that Serf's coalescer mishandles", () => {
  test("emits a departure and a join when a member returns at a new address within a window", () => {
    const fixture = new Fixture();
    fixture.window([["member-join", a]]);
    expect(
      fixture.window([
        ["member-leave", a],
        ["member-join", moved],
      ]),
    ).toEqual(["member-leave a@10.0.1.1:7946", "member-join a@10.0.1.2:7946"]);
    expect(
      fixture.window([
        ["member-failed", moved],
        ["member-join", movedPort],
        ["member-update", movedPort],
      ]),
    ).toEqual(["member-failed a@10.0.1.2:7946", "member-join a@10.0.1.1:7947"]);
  });

  test("emits a failure with the old tags and a join with the new tags when an update changes a member's address", () => {
    const fixture = new Fixture();
    fixture.window([["member-join", tagged]]);
    expect(fixture.window([["member-update", moved]])).toEqual([
      "member-failed a@10.0.1.1:7946 role=db",
      "member-join a@10.0.1.2:7946",
    ]);
  });

  test("emits a single join with the new tags if a tag update follows the join", () => {
    const fixture = new Fixture();
    expect(
      fixture.window([
        ["member-join", a],
        ["member-update", tagged],
      ]),
    ).toEqual(["member-join a@10.0.1.1:7946 role=db"]);
  });

  test("emits an update only once, regardless of other members' events", () => {
    const fixture = new Fixture();
    fixture.window([["member-join", a]]);
    expect(fixture.window([["member-update", tagged]])).toEqual([
      "member-update a@10.0.1.1:7946 role=db",
    ]);
    expect(fixture.window([["member-join", createSerfPeer("b", { host: 3 })]])).toEqual([
      "member-join b@10.0.1.3:7946",
    ]);
    expect(fixture.window([["member-update", tagged]])).toEqual([]);
  });

  test("retains no state for reaped members", () => {
    const fixture = new Fixture();
    for (let round = 0; round < 100; round += 1) {
      const member = createSerfPeer(`n${round}`);
      fixture.window([["member-join", member]]);
      fixture.window([["member-failed", member]]);
      fixture.window([["member-reap", member]]);
    }
    expect(fixture.coalescer.size).toBe(0);
  });
});

test.for<{ told: MemberEventKind[]; window: MemberEventKind[]; now: string[] }>([
  { told: [], window: ["member-join"], now: ["member-join"] },
  { told: [], window: ["member-join", "member-leave"], now: ["member-join", "member-leave"] },
  { told: [], window: ["member-join", "member-failed"], now: ["member-join", "member-failed"] },
  { told: [], window: ["member-join", "member-leave", "member-reap"], now: [] },
  { told: ["member-join"], window: ["member-leave", "member-join"], now: [] },
  { told: ["member-join"], window: ["member-update"], now: [] },
  { told: ["member-join"], window: ["member-leave"], now: ["member-leave"] },
  { told: ["member-join"], window: ["member-failed"], now: ["member-failed"] },
  {
    told: ["member-join"],
    window: ["member-failed", "member-leave", "member-reap"],
    now: ["member-leave", "member-reap"],
  },
  // The member was pruned while leaving.
  {
    told: ["member-join"],
    window: ["member-reap"],
    now: ["member-leave", "member-reap"],
  },
  { told: ["member-join", "member-failed"], window: ["member-leave"], now: ["member-leave"] },
  { told: ["member-join", "member-failed"], window: ["member-join"], now: ["member-join"] },
  { told: ["member-join", "member-failed"], window: ["member-join", "member-failed"], now: [] },
  { told: ["member-join", "member-leave"], window: ["member-reap"], now: ["member-reap"] },
  {
    told: ["member-join", "member-leave", "member-reap"],
    window: ["member-join"],
    now: ["member-join"],
  },
])(
  "coalesces the member events $window into $now when $told was emitted earlier",
  ({ told, window, now }) => {
    const fixture = new Fixture();
    for (const kind of told) fixture.window([[kind, a]]);
    const lines = fixture.window(window.map((kind) => [kind, a] as const));
    expect(lines.map((line) => line.split(" ")[0])).toEqual(now);
  },
);

test("emits a join and a failure for a member that returns at a new address and fails again", () => {
  const fixture = new Fixture();
  fixture.window([["member-join", a]]);
  fixture.window([["member-failed", a]]);
  expect(
    fixture.window([
      ["member-join", moved],
      ["member-failed", moved],
    ]),
  ).toEqual(["member-join a@10.0.1.2:7946", "member-failed a@10.0.1.2:7946"]);
});

test("emits an update for a member that returns at the same address with new tags", () => {
  const fixture = new Fixture();
  fixture.window([["member-join", a]]);
  expect(
    fixture.window([
      ["member-leave", a],
      ["member-join", tagged],
    ]),
  ).toEqual(["member-update a@10.0.1.1:7946 role=db"]);
});

test("reports status 'alive' in the join event of a member that joins and fails within one window", () => {
  const fixture = new Fixture();
  fixture.change("member-join", a);
  fixture.change("member-failed", createSerfPeer("a", { status: "failed" }));
  fixture.coalescer.flush(0);
  expect(fixture.events.map(({ members }) => members[0]?.status)).toEqual(["alive", "failed"]);
});

test("emits one event per kind, with members sorted by name and joins before failures", () => {
  const fixture = new Fixture();
  const [b, c] = ["b", "c"].map((name) => createSerfPeer(name)) as [Member, Member];
  const d = createSerfPeer("d", { host: 4 });
  fixture.window([
    ["member-join", a],
    ["member-join", d],
  ]);
  expect(
    fixture.window([
      ["member-failed", d],
      ["member-join", c],
      ["member-update", tagged],
      ["member-join", b],
    ]),
  ).toEqual([
    "member-join b@10.0.1.1:7946, c@10.0.1.1:7946",
    "member-update a@10.0.1.1:7946 role=db",
    "member-failed d@10.0.1.4:7946",
  ]);
});

test("keeps a handler's list of IPs correct when members reuse each other's IPs", async () => {
  const step = fc.record({
    name: fc.constantFrom("a", "b", "c"),
    host: fc.nat(1),
    port: fc.nat(1),
    action: fc.nat(7),
    tags: fc.constantFrom({}, { port: "80" }, { state: "starting" }, { state: "ready" }),
    delay: fc.constantFrom(0, 0, 0, 60, 600, 1_100),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
      const fixture = new Fixture();
      const running = new Map<string, Member>();
      const getHost = ({ address }: Member): number | undefined => address.ip.at(-1);
      for (const { action, delay, host, name, port, tags } of steps) {
        const member = running.get(name);
        if (member !== undefined) {
          fixture.change(action % 2 === 0 ? "member-leave" : "member-failed", member);
          if (action === 2) fixture.change("member-reap", { ...member, status: "left" });
          running.delete(name);
        } else if (![...running.values()].map(getHost).includes(host)) {
          running.set(name, createSerfPeer(name, { host, port: 7_946 + port, tags }));
          fixture.change("member-join", running.get(name) as Member);
        }
        if (action < 2) fixture.coalescer.flush(0);
        fixture.advance(delay);
      }
      fixture.coalescer.flush(0);
      const listed = new Set<number | undefined>();
      for (const { kind, members } of fixture.events.filter(
        ({ kind }) => kind !== "member-reap" && kind !== "member-update",
      ))
        for (const member of members)
          listed[kind === "member-join" ? "add" : "delete"](getHost(member));
      expect(listed).toEqual(new Set([...running.values()].map(getHost)));
    }),
    { numRuns: 500 },
  );
});

describe("arbitrary membership changes", () => {
  /** A random action for one member. Its meaning depends on the member's current state. */
  type Step = { name: string; move: number; tag: string; act: number } | "flush";

  const step: fc.Arbitrary<Step> = fc.oneof(
    { weight: 1, arbitrary: fc.constant("flush" as const) },
    {
      weight: 3,
      arbitrary: fc.record({
        name: fc.constantFrom("a", "b"),
        move: fc.nat(2),
        tag: fc.constantFrom("x", "y"),
        act: fc.nat(3),
      }),
    },
  );

  interface MemberState {
    readonly presence: "here" | "left" | "failed";
    readonly member: Member;
  }

  /** Maps `step` to a change that is valid for the member's current state. */
  function chooseEventKind(
    state: MemberState | undefined,
    step: Exclude<Step, "flush">,
  ): MemberEventKind {
    if (state === undefined) return "member-join";
    if (state.presence === "here") {
      return (["member-update", "member-leave", "member-failed", "member-reap"] as const)[
        step.act
      ] as MemberEventKind;
    }
    if (state.presence === "failed" && step.act === 0) return "member-leave";
    return step.act === 1 ? "member-reap" : "member-join";
  }

  /** Rebuilds the member list from events and records any inconsistent or redundant ones. */
  class EventConsumer {
    readonly known = new Map<string, MemberState>();
    readonly violations: string[] = [];

    apply({ kind, members }: MemberEvent): void {
      for (const member of members) {
        const before = this.known.get(member.name);
        if (before === undefined && kind !== "member-join") {
          this.violations.push(`${kind} of ${member.name}, who was not introduced`);
        }
        const presence = presenceAfter(kind);
        if (presence === undefined) {
          this.known.delete(member.name);
          continue;
        }
        const after = { presence, member };
        if (before !== undefined && describeState(before) === describeState(after)) {
          this.violations.push(`${kind} of ${member.name} says nothing new`);
        }
        this.known.set(member.name, after);
      }
    }
  }

  function presenceAfter(kind: MemberEventKind): MemberState["presence"] | undefined {
    switch (kind) {
      case "member-join":
      case "member-update":
        return "here";
      case "member-leave":
        return "left";
      case "member-failed":
        return "failed";
      case "member-reap":
        return undefined;
    }
  }

  /**
   * Tags are compared only for active members, because a departure carries the last emitted tags
   * rather than the latest.
   */
  function describeState({ presence, member }: MemberState): string {
    const tag = presence === "here" ? ` ${member.tags.get("tag")}` : "";
    return `${presence} ${formatAddress(member.address)}${tag}`;
  }

  function describeStates(actual: ReadonlyMap<string, MemberState>): Record<string, string> {
    return Object.fromEntries(
      [...actual].sort().map(([name, state]) => [name, describeState(state)]),
    );
  }

  test("lets a consumer reconstruct the exact membership without redundant events", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const fixture = new Fixture();
        const consumer = new EventConsumer();
        const actual = new Map<string, MemberState>();
        for (const next of [...steps, "flush" as const]) {
          if (next === "flush") {
            fixture.coalescer.flush(0);
            for (const event of fixture.events.splice(0)) consumer.apply(event);
            expect(describeStates(consumer.known)).toEqual(describeStates(actual));
            continue;
          }
          const before = actual.get(next.name);
          const kind = chooseEventKind(before, next);
          const fresh = createSerfPeer(next.name, { host: next.move + 1, tags: { tag: next.tag } });
          const changed = kind === "member-join" || kind === "member-update";
          const member = changed ? fresh : (before?.member ?? fresh);
          const presence = presenceAfter(kind);
          if (presence === undefined) actual.delete(next.name);
          else actual.set(next.name, { presence, member });
          fixture.change(kind, member);
        }
        expect(consumer.violations).toEqual([]);
        expect(fixture.coalescer.size).toBe(actual.size);
      }),
      { numRuns: 500 },
    );
  });
});

test.for([
  { protocol: { ...a.protocol, min: 2 } },
  { protocol: { ...a.protocol, max: 4 } },
  { delegate: { ...a.delegate, current: 4 } },
])("emits an update for the changed versions %j", (changes) => {
  const fixture = new Fixture();
  fixture.window([["member-join", a]]);
  expect(fixture.window([["member-update", { ...a, ...changes }]])).toEqual([
    "member-update a@10.0.1.1:7946",
  ]);
});

test("includes the previous state in an update only", () => {
  const fixture = new Fixture();
  for (const [kind, member] of [
    ["member-join", a],
    ["member-update", tagged],
  ] as const) {
    fixture.change(kind, member);
    fixture.coalescer.flush(0);
  }
  expect(fixture.events).toEqual([
    { kind: "member-join", members: [a] },
    { kind: "member-update", members: [tagged], before: new Map([["a", a]]) },
  ]);
});

test("remembers when it saw the first peer", () => {
  const { coalescer } = new Fixture();
  for (const [now, name] of ["self", "a", "b"].entries())
    coalescer.handle(now, { kind: "member-join", member: createSerfPeer(name) });
  expect(coalescer.firstPeerSeenAt).toBe(1);
});

test("gives a change after a flush a full window of its own", () => {
  const events: unknown[] = [];
  const { memberEvents, timers } = createTestSerfContext({
    config: { coalescePeriod: 3_000, quiescentPeriod: 3_000, immediateEvents: false },
    emit: ({ kind }) => void events.push(kind),
  });
  memberEvents.handle(0, { kind: "member-join", member: a });
  memberEvents.flush(0);
  memberEvents.handle(2_000, { kind: "member-update", member: tagged, before: a });
  timers.runDue(4_999);
  expect(events).toEqual(["member-join"]);
  timers.runDue(5_000);
  expect(events).toEqual(["member-join", "member-update"]);
});
