import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import {
  formatEventFilter,
  formatHandlerStatsKey,
  matchesEventFilter,
  parseAnyHandlerSpec,
  parseEventHandlerSpec,
  parseStreamFilters,
  validateBackgroundScripts,
} from "../../../../src/handlers/dispatch/handler-spec.ts";
import type { SerfEvent } from "../../../../src/serf/events.ts";
import { memberEvent, query, userEvent } from "../../../support/handlers/handler-events.ts";
import { createMember } from "../../../support/members.ts";

describe("parseEventHandlerSpec", () => {
  test.for([
    { text: "x.sh", handlers: ["* -> x.sh"] },
    { text: "=x.sh", handlers: ["* -> x.sh"] },
    { text: "*=FOO=1 x.sh", handlers: ["* -> FOO=1 x.sh"] },
    { text: "member-join=x.sh", handlers: ["member-join -> x.sh"] },
    {
      text: "member-leave,member-failed=x.sh -v",
      handlers: ["member-leave -> x.sh -v", "member-failed -> x.sh -v"],
    },
    {
      text: "member-join,member-join=x",
      handlers: ["member-join -> x", "member-join -> x"],
    },
    { text: "*,user=x", handlers: ["* -> x", "user -> x"] },
    { text: "user:deploy,query:load=x", handlers: ["user:deploy -> x", "query:load -> x"] },
    { text: "user:,query:=x", handlers: ["user -> x", "query -> x"] },
    { text: "user:a:b=x", handlers: ["user:a:b -> x"] },
    { text: "member-reap,member-update=", handlers: ["member-reap -> ", "member-update -> "] },
  ])("parses the handler $text", ({ text, handlers }) => {
    const parsed = parseEventHandlerSpec(text);
    expect(parsed.map(({ filter, script }) => `${formatEventFilter(filter)} -> ${script}`)).toEqual(
      handlers,
    );
  });

  test.for([
    { text: "FOO=1 x.sh", named: "Event 'FOO' invoking '...'" },
    { text: "member-faild=TOKEN=secret x.sh", named: "Event 'member-faild' invoking '...'" },
    { text: "curl https://hooks/a?token=secret", named: "Event 'curl ...' invoking '...'" },
    { text: "member-join,nope=x.sh", named: "Event 'nope' invoking 'x.sh'" },
    { text: "member-join, user=x.sh", named: "Event ' user' invoking 'x.sh'" },
    { text: "Member-Join=x.sh", named: "Event 'Member-Join' invoking 'x.sh'" },
    { text: ",=x.sh", named: "Event '' invoking 'x.sh'" },
    { text: "member-join:web=x.sh", named: "Event 'member-join:web' invoking 'x.sh'" },
    { text: "constructor=x.sh", named: "Event 'constructor' invoking 'x.sh'" },
  ])("rejects the handler $text", ({ text, named }) => {
    expect(() => parseEventHandlerSpec(text)).toThrow(
      new OperatorError(`Invalid event script: ${named}`),
    );
  });

  test('parseStreamFilters accepts the handler filter syntax and throws "Invalid event filter" for an unknown filter', () => {
    expect(parseStreamFilters("member-join,user:x").map(formatEventFilter)).toEqual([
      "member-join",
      "user:x",
    ]);
    expect(parseStreamFilters("").map(formatEventFilter)).toEqual(["*"]);
    expect(() => parseStreamFilters("nope")).toThrow(new OperatorError("Invalid event filter"));
  });
});

describe("the background: prefix", () => {
  test.for([
    { text: "background:*=x", keys: ["background:*:"] },
    { text: "background:=x", keys: ["background:*:"] },
    {
      text: "background:user:a,member-join=x",
      keys: ["background:user:a", "background:member-join:"],
    },
    { text: "background:retry:user:a=x", keys: ["background:retry:user:a"] },
    { text: "retry:background:user:a=x", keys: ["background:retry:user:a"] },
    { text: "user:background:a=x", keys: ["user:background:a"] },
  ])("$text is listed as $keys", ({ keys, text }) => {
    expect(parseAnyHandlerSpec(text).map(formatHandlerStatsKey)).toEqual(keys);
  });

  test.for([
    { text: "background:state=x", error: 'remove the "background:" prefix' },
    { text: "retry:background:state+json:role=web=x", error: 'remove the "background:" prefix' },
    { text: "background:state=TOKEN=secret x", error: "'background:state=...'" },
    { text: "retry:state=x", error: 'remove the "retry:" prefix' },
    { text: "background:./notify.sh", error: "use background:FILTER=SCRIPT" },
    { text: "background:background:*=x", error: "Event 'background:*'" },
  ])("$text is refused", ({ error, text }) => {
    expect(() => parseAnyHandlerSpec(text)).toThrow(error);
  });

  test("is refused in the filter of an event stream", () => {
    expect(() => parseStreamFilters("background:*")).toThrow("Invalid event filter");
  });

  test.for([
    { other: "member-join=./x --token secret ", filter: "member-join" },
    { other: "state=./x --token secret", filter: "state" },
  ])("is refused for a command that is also listed as $other", ({ filter, other }) => {
    const specs = ["background:user=./x --token secret", other].flatMap(parseAnyHandlerSpec);
    expect(() => validateBackgroundScripts(specs)).toThrow(
      `the same command of ./x has filters with and without "background:" (background:user, ${filter})`,
    );
  });

  test("is accepted for another command of the same program", () => {
    const handlers = [
      "background:user=./x notify",
      "background:query=./x notify",
      "member-join=./x",
    ];
    expect(() => validateBackgroundScripts(handlers.flatMap(parseAnyHandlerSpec))).not.toThrow();
  });
});

test("matches exactly the events that a filter names", () => {
  const events: SerfEvent[] = [
    memberEvent("member-join", createMember("a")),
    memberEvent("member-leave", createMember("a")),
    memberEvent("member-failed", createMember("a")),
    memberEvent("member-update", createMember("a")),
    memberEvent("member-reap", createMember("a")),
    userEvent("deploy"),
    userEvent("Deploy"),
    userEvent("deploy-2"),
    query("load"),
    query("deploy"),
  ];
  const matching = (filterText: string): string[] =>
    events
      .filter((event) =>
        parseStreamFilters(filterText).some((filter) => matchesEventFilter(filter, event)),
      )
      .map((event) => ("name" in event ? `${event.kind}:${event.name}` : event.kind));
  expect(matching("*")).toHaveLength(events.length);
  expect(matching("member-join")).toEqual(["member-join"]);
  expect(matching("member-leave,member-failed")).toEqual(["member-leave", "member-failed"]);
  expect(matching("member-update,member-reap")).toEqual(["member-update", "member-reap"]);
  expect(matching("user")).toEqual(["user:deploy", "user:Deploy", "user:deploy-2"]);
  expect(matching("user:deploy")).toEqual(["user:deploy"]);
  expect(matching("query")).toEqual(["query:load", "query:deploy"]);
  expect(matching("query:load")).toEqual(["query:load"]);
  expect(matching("user:dep*")).toEqual([]);
});
