import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { Member } from "../../../../src/base/cluster/member.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import { parseEventHandlerSpec } from "../../../../src/handlers/dispatch/handler-spec.ts";
import type { SerfEvent } from "../../../../src/serf/events.ts";
import { memberEvent, query, userEvent } from "../../../support/handlers/handler-events.ts";
import { createTestHub } from "../../../support/handlers/handler-scripts.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { openTestJournal } from "../journal/journal-fixture.ts";

test("delivers each matching event to a subscriber once, and none after it unsubscribes", () => {
  const { hub } = createTestHub([]);
  const seen: SerfEvent[] = [];
  const unsubscribe = hub.subscribe("member-join,member-join,user:deploy", (event) =>
    seen.push(event),
  );
  const joined = memberEvent("member-join", createMember("a"));
  const deploy = userEvent("deploy");
  for (const event of [joined, userEvent("other"), query("deploy"), deploy]) hub.dispatch(event);
  expect(seen).toEqual([joined, deploy]);
  unsubscribe();
  unsubscribe();
  hub.dispatch(joined);
  expect(seen).toHaveLength(2);
});

test("allows a subscriber to unsubscribe during delivery", () => {
  const { hub } = createTestHub([]);
  const seen: string[] = [];
  const unsubscribe = hub.subscribe("", () => {
    seen.push("first");
    unsubscribe();
  });
  hub.subscribe("*", () => seen.push("second"));
  hub.dispatch(userEvent("x"));
  hub.dispatch(userEvent("x"));
  expect(seen).toEqual(["first", "second", "second"]);
});

test("rejects a subscription with an unknown filter", () => {
  expect(() => createTestHub([]).hub.subscribe("member-join,x", () => {})).toThrow(
    new OperatorError("Invalid event filter"),
  );
});

test("logs every event even without handlers", () => {
  const { hub, log } = createTestHub([]);
  hub.dispatch(memberEvent("member-reap", createMember("a"), createMember("b")));
  hub.dispatch(userEvent("deploy"));
  hub.dispatch(query("load"));
  expect(log.lines).toEqual([
    "INFO Received event: member-reap",
    "INFO Received event: user-event: deploy",
    "INFO Received event: query: load",
  ]);
});

test("lists the currently configured handlers by filter", () => {
  const { hub } = createTestHub(["a.sh", "user:deploy=b.sh", "user=c.sh", "user=d.sh"]);
  expect([...hub.handlers()]).toEqual([
    ["*:", "a.sh"],
    ["user:deploy", "b.sh"],
    ["user:", "c.sh, d.sh"],
  ]);
  hub.setHandlers(parseEventHandlerSpec("query:load=e.sh"));
  expect([...hub.handlers()]).toEqual([["query:load", "e.sh"]]);
});

test("merges a script's event filters into one handler and registers its state filter separately", () => {
  const { hub } = createTestHub([
    "member-join,member-leave,member-failed=a.sh",
    "user=a.sh",
    "state=a.sh",
  ]);
  expect(hub.scripts()).toHaveLength(2);
});

test("records how each member's tags have changed in an update", () => {
  const recorded: unknown[] = [];
  const { hub } = createTestHub([], { record: (event) => recorded.push(event) });
  const withState = (name: string, state: string) => ({
    ...createMember(name),
    tags: new Map([["state", state]]),
  });
  hub.dispatch({
    ...memberEvent("member-update", withState("a", "draining"), withState("b", "ready")),
    before: new Map([
      ["a", withState("a", "ready")],
      ["b", withState("b", "starting")],
    ]),
  });
  expect(recorded).toMatchObject([
    { nodes: ["a", "b"], changes: ["state: ready → draining", "state: starting → ready"] },
  ]);
});

test("records a member event in the event history before notifying subscribers, and keeps at most 16 member names", () => {
  const recorded: unknown[] = [];
  const { hub } = createTestHub([], { record: (event) => recorded.push(event) });
  hub.subscribe("*", ({ kind }) => recorded.push(kind));
  hub.dispatch(memberEvent("member-join", createMember("a"), createMember("b")));
  hub.dispatch(userEvent("deploy"));
  hub.dispatch(query("load"));
  expect(recorded).toEqual([
    { kind: "told", event: "member-join", nodes: ["a", "b"], count: 2 },
    "member-join",
    "user",
    "query",
  ]);
  const names = Array.from({ length: 40 }, (_, index) => `m${index}`);
  hub.dispatch(memberEvent("member-failed", ...names.map((name) => createMember(name))));
  expect(recorded[4]).toEqual({
    kind: "told",
    event: "member-failed",
    nodes: names.slice(0, 16),
    count: 40,
  });
});

test("does not run a script as an event handler while it is running as a state handler", async () => {
  const script = 'read _ < "$DIR/gate"';
  const { gate, hub, waitForRuns } = createTestHub([
    `state=${script}`,
    "user=true",
    `user=${script}`,
  ]);
  const release = gate("gate");
  const started = () =>
    hub.journal
      .runs()
      .filter((run) => run.script === script)
      .map(({ event }) => event);
  await eventually("the state handler starts", () => started().length === 1);
  hub.dispatch(userEvent("deploy"));
  // The other script receives the same event and is not held up.
  await waitForRuns(1);
  expect(started()).toEqual(["state"]);
  await release();
  await waitForRuns(2);
  await release();
  await waitForRuns(3);
  expect(started()).toEqual(["state", "user:deploy"]);
});

test.for([
  { handler: "user=a", retries: false, coversAllMemberEvents: false },
  { handler: "retry:user=a", retries: true, coversAllMemberEvents: false },
  { handler: "state=a", retries: true, coversAllMemberEvents: false },
  { handler: "a", retries: false, coversAllMemberEvents: true },
])(
  "reports whether the handler $handler retries and sees all members",
  ({ handler, ...expected }) => {
    expect(createTestHub([handler]).hub.scripts()).toMatchObject([expected]);
  },
);

test("lists a retry: filter with its prefix, and other filters without it", () => {
  const { hub } = createTestHub(["retry:user=a", "query=a"]);
  expect(hub.scripts()).toMatchObject([{ filters: ["retry:user", "query"] }]);
});

describe("rerun", () => {
  test("runs only the named script, even if another one shares its group", async () => {
    const { hub } = createTestHub(["member-join=true", "member-join=:"]);
    const id = await hub.rerun(":", 0, memberEvent("member-join", createMember("a")));
    expect(hub.journal.runs()).toMatchObject([{ id, script: ":", cause: "rerun", attempt: 1 }]);
  });

  test("rejects a request when 64 are already queued", async () => {
    const { hub, stop } = createTestHub(["user=true"]);
    const rerun = () => hub.rerun("true", 0, userEvent("deploy"));
    const queued = Array.from({ length: 64 }, rerun);
    const rejected = rerun().catch((error: Error) => error.message);
    await stop();
    await Promise.all(queued);
    expect(await rejected).toBe("the queue for handler 'true' is full; try again later");
  });

  test("rejects an event that the script no longer handles", async () => {
    const { hub } = createTestHub(["user:deploy=true", "user=:"]);
    await expect(hub.rerun("true", 0, userEvent("other"))).rejects.toThrow(
      "handler 'true' is no longer configured for this event",
    );
  });
});

describe("after a restart that interrupted a run", () => {
  const failed = createMember("a", { status: "failed" });

  async function restart(
    handlers,
    event: SerfEvent,
    members: readonly Member[],
    later?: SerfEvent,
  ) {
    const path = join(tempDir(), "journal");
    const previous = await openTestJournal({ path });
    previous.begin("true", event, true);
    if (later !== undefined) previous.begin("true", later, true);
    await previous.journal.close();
    const { journal } = await openTestJournal({ path });
    const fixture = createTestHub(handlers, { journal, members: () => members });
    fixture.hub.onMembersChanged();
    return fixture;
  }

  test("replays the event once for a retry: handler", async () => {
    const event = memberEvent("member-failed", failed);
    const { hub, lines, waitForRuns } = await restart(["retry:member-failed=true"], event, [
      failed,
    ]);
    await waitForRuns(1);
    hub.onMembersChanged();
    expect(hub.journal.runs().slice(1)).toMatchObject([
      { cause: "recovery", event: "member-failed", names: ["a"] },
    ]);
    expect(lines("INFO")).toEqual([
      'replaying interrupted handler run {"run":1,"script":"true","event":"member-failed"}',
    ]);
  });

  test("replays a departure that a later run for another member has passed", async () => {
    const event = memberEvent("member-failed", failed);
    const later = memberEvent("member-join", createMember("b"));
    const { hub, waitForRuns } = await restart(["retry:*=true"], event, [failed], later);
    await waitForRuns(1);
    expect(hub.journal.runs().slice(2)).toMatchObject([{ cause: "recovery", names: ["a"] }]);
  });

  test.for([
    { reason: "has no retry:", handlers: ["member-failed=true"] },
    { reason: "was replaced", handlers: ["retry:member-failed=:"] },
    { reason: "has another filter now", handlers: ["retry:user=true", "member-failed=:"] },
  ])("replays nothing if the handler $reason", async ({ handlers }) => {
    const { advance, hub, log } = await restart(handlers, memberEvent("member-failed", failed), [
      failed,
    ]);
    await advance(0);
    expect(log.lines).toEqual([]);
    expect(hub.journal.runs()).toHaveLength(1);
  });

  test("does not replay a join, which the new agent delivers anyway", async () => {
    const event = memberEvent("member-join", createMember("a"));
    const { advance, log } = await restart(["retry:member-join=true"], event, [createMember("a")]);
    await advance(0);
    expect(log.lines).toEqual([]);
  });

  test("skips the failure of a member that has rejoined, and logs why", async () => {
    const event = memberEvent("member-failed", failed);
    const { advance, log } = await restart(["retry:*=true"], event, [createMember("a")]);
    await advance(0);
    expect(log.lines).toEqual([
      'INFO skipping replay of interrupted handler run {"run":1,"script":"true","reason":"all members in the event have rejoined"}',
    ]);
  });
});

test("logs no warning on stop if no event is queued", async () => {
  const { lines, stop } = createTestHub(["user=true"]);
  await stop();
  expect(lines("WARN")).toEqual([]);
});

test("reports the number of the next attempt while a handler is in backoff", async () => {
  const { hub } = createTestHub(["retry:user=false"]);
  hub.dispatch(userEvent("deploy"));
  const getBackoff = () => hub.getQueueStatus(hub.scripts()[0]).backoff;
  await eventually("the backoff starts", () => getBackoff() !== undefined);
  expect(getBackoff()).toMatchObject({ attempt: 2 });
});

test("counts the member list as waiting while a state handler is in backoff", async () => {
  let now = 0;
  const { advance, hub } = createTestHub(["state=false"], {
    members: () => [createMember("a")],
    now: () => now,
  });
  const getStatus = () => hub.getQueueStatus(hub.scripts()[0]);
  expect(getStatus()).toMatchObject({ waiting: 0, backoff: undefined });
  hub.onMembersChanged();
  now = 50;
  await advance(50);
  await eventually("the backoff starts", () => getStatus().backoff !== undefined);
  expect(getStatus().waiting).toBe(1);
});

describe("queued events", () => {
  // Scripts start only after the current task, so these events are all still queued.
  function queueEvents() {
    const fixture = createTestHub(["user=true", "member-update=:", "query=exit"]);
    const update = memberEvent("member-update", createMember("a"));
    for (const event of [userEvent("a"), userEvent("b"), update, update, update])
      fixture.hub.dispatch(event);
    const listWaiting = () =>
      fixture.hub.scripts().map((script) => fixture.hub.getQueueStatus(script).waiting);
    return { ...fixture, listWaiting };
  }

  test("are counted for each script", () => {
    const { hub, listWaiting } = queueEvents();
    expect(listWaiting()).toEqual([2, 1, 0]);
    expect(hub.counters).toEqual({ dropped: 0, merged: 2 });
  });

  test("are kept across a reload for the remaining scripts only, and stay in the counters", async () => {
    const { advance, hub, lines, listWaiting } = queueEvents();
    hub.setHandlers(parseEventHandlerSpec("user=true"));
    expect(listWaiting()).toEqual([2]);
    expect(lines("INFO").at(-1)).toBe('dropped queued events for removed handlers {"waiting":1}');
    expect(hub.counters.merged).toBe(2);
    hub.setHandlers([]);
    await advance(0);
    hub.setHandlers([]);
    expect(hub.counters).toEqual({ dropped: 0, merged: 2 });
  });

  test("are dropped with one warning on stop, after which none is accepted", async () => {
    const { hub, lines, listWaiting, stop } = queueEvents();
    await stop();
    hub.dispatch(userEvent("late"));
    expect(lines("WARN")).toEqual(['dropped queued handler events during shutdown {"waiting":3}']);
    expect([listWaiting(), hub.journal.runs()]).toEqual([[0, 0, 0], []]);
  });
});
