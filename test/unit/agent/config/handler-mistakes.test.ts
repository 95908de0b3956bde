import { expect, test } from "vitest";
import { findMissingHandlerEvents } from "../../../../src/agent/config/handler-mistakes.js";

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
  ["a state handler", [update, "state=./render.sh"]],
  ["one script for each event", ["member-join=./a", "member-leave=./b", "member-failed=./c"]],
])("does not warn of missed failures with %s", ([, eventHandlers]) => {
  expect(findMissingHandlerEvents({ eventHandlers, handlerPool: "role=web" })).toEqual([]);
});

test("does not warn of missed failures without a handler pool", () => {
  expect(findMissingHandlerEvents({ eventHandlers: [update, alert], handlerPool: "" })).toEqual([]);
});
