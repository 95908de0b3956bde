import { expect, test } from "vitest";
import { eventually } from "#harness/waiting.js";
import { OperatorError } from "../../../src/base/errors.js";
import { parseEventHandlerSpec } from "../../../src/handlers/dispatch/handler-spec.js";
import type { SerfEvent } from "../../../src/serf/events.js";
import { member, memberEvent, query, userEvent } from "../handler-events.js";
import { createTestHub } from "../handler-scripts.js";

test("delivers each matching event to a subscriber once, and none after it unsubscribes", () => {
  const { hub } = createTestHub([]);
  const seen: SerfEvent[] = [];
  const unsubscribe = hub.subscribe("member-join,member-join,user:deploy", (event) =>
    seen.push(event),
  );
  const join = memberEvent("member-join", member("a"));
  const deploy = userEvent("deploy");
  for (const event of [join, userEvent("other"), query("deploy"), deploy]) hub.dispatch(event);
  expect(seen).toEqual([join, deploy]);
  unsubscribe();
  unsubscribe();
  hub.dispatch(join);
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
  hub.dispatch(memberEvent("member-reap", member("a"), member("b")));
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

test("records a member event in the event history before notifying subscribers, and keeps at most 16 member names", () => {
  const recorded: unknown[] = [];
  const { hub } = createTestHub([], { record: (event) => recorded.push(event) });
  hub.subscribe("*", ({ kind }) => recorded.push(kind));
  hub.dispatch(memberEvent("member-join", member("a"), member("b")));
  hub.dispatch(userEvent("deploy"));
  hub.dispatch(query("load"));
  expect(recorded).toEqual([
    { kind: "told", event: "member-join", nodes: ["a", "b"], count: 2 },
    "member-join",
    "user",
    "query",
  ]);
  const names = Array.from({ length: 40 }, (_, index) => `m${index}`);
  hub.dispatch(memberEvent("member-failed", ...names.map((name) => member(name))));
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
    `user=${script}`,
    "user=true",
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
