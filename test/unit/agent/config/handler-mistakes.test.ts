import { expect, test } from "vitest";
import { loadConfig } from "../../../../src/agent/config/config.ts";
import {
  findMissingHandlerEvents,
  listHandlerNotes,
} from "../../../../src/agent/config/handler-mistakes.ts";

const update = "member-join,member-leave=./update.sh --token secret";
const alert = "retry:member-failed=./alert.sh --token secret";

test.for([
  [update, alert],
  [alert, update],
  [update, "member-leave,member-failed=./alert.sh now"],
  ["member-join=./update.sh all", "member-leave=./update.sh all", alert],
])("warns that the pool's script misses failures with %s and %s", (eventHandlers) => {
  const warnings = findMissingHandlerEvents({ eventHandlers, handlerPool: "role=web" });
  expect(warnings).toEqual([
    expect.stringMatching(/update.sh .* when a server fails, because .*alert.sh .*member-failed/),
  ]);
  expect(warnings[0]).not.toContain("secret");
});

test.for([
  ["no other handler", [update]],
  ["a script that lists them", ["member-join,member-leave,member-failed=./update.sh", alert]],
  ["a handler for all events", [update, "./log.sh"]],
  ["a handler for all three events", [update, "member-join,member-leave,member-failed=./log.sh"]],
  ["an alert in the background", [update, `background:${alert}`]],
  ["a state handler", [update, "state=./render.sh"]],
  ["one script for each event", ["member-join=./a", "member-leave=./b", "member-failed=./c"]],
])("does not warn of missed failures with %s", ([, eventHandlers]) => {
  expect(findMissingHandlerEvents({ eventHandlers, handlerPool: "role=web" })).toEqual([]);
});

test.for([
  { name: "an alert", other: alert, notes: 1 },
  { name: "an alert in the background", other: `background:${alert}`, notes: 0 },
  { name: "a handler for all events", other: "./log.sh", notes: 0 },
  { name: "itself", other: "member-failed=./remove.sh", notes: 0 },
  { name: "an alert without a pool", other: alert, handlerPool: "", notes: 0 },
])(
  "gives $notes notes for a leave script beside $name",
  ({ handlerPool = "role=web", notes, other }) => {
    const eventHandlers = ["member-join=./add.sh", "member-leave=./remove.sh", other];
    const note = expect.stringMatching(/^Note: .*remove.sh.* does not run(?!.*secret).*alert.sh/);
    expect(listHandlerNotes({ eventHandlers, handlerPool })).toEqual(Array(notes).fill(note));
  },
);

test("warns that a background handler does not apply a pool's changes", () => {
  const eventHandlers = ["member-join=./add.sh", "background:*=./notify.sh"];
  expect(findMissingHandlerEvents({ eventHandlers, handlerPool: "role=web" })).toEqual([
    expect.stringContaining("no handler takes member-leave"),
  ]);
});

test("refuses a command that is listed with and without background:", () => {
  const flags = ["member-join=./x", "background:user=./x"].map((value) => ({
    flag: "event-handler",
    value,
  }));
  expect(() => loadConfig({ flags, environment: {} })).toThrow('with and without "background:"');
});

test("does not warn of missed failures without a handler pool", () => {
  expect(findMissingHandlerEvents({ eventHandlers: [update, alert], handlerPool: "" })).toEqual([]);
});

test.for([
  ["user:deploy", ["none"], 'does not allow "events"'],
  ["query", ["events"], 'does not allow "queries"'],
  ["query:lb-order", ["queries"], 'does not allow "lb"'],
  ["user", ["keys", "events"], "-remote-control is repeated"],
  ["user,query:load", ["events,queries"], undefined],
  ["query:lb-drained", ["none"], undefined],
  ["*", ["none"], undefined],
])("a handler for %s with -remote-control %j gives the warning %s", ([filter, values, warning]) => {
  const flags = [
    { flag: "event-handler", value: `${filter}=true` },
    ...values.map((value) => ({ flag: "remote-control", value })),
  ];
  expect(loadConfig({ flags, environment: {} }).mistakes).toEqual(
    warning === undefined ? [] : [expect.stringContaining(warning)],
  );
});
