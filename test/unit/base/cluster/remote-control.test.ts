import { expect, test } from "vitest";
import { classifyQuery, parseRemoteControl } from "../../../../src/base/cluster/remote-control.ts";

test.for([
  ["all", ["lb", "state", "keys", "events", "queries"]],
  ["none", []],
  ["keys", ["keys"]],
  ["state, events", ["state", "events"]],
] as const)("parses %j as %j", ([text, kinds]) => {
  expect(parseRemoteControl(text)).toEqual(kinds);
});

test.for([
  ["lb,event", 'unknown kind "event"'],
  ["lb state", 'unknown kind "lb state"'],
  [",", 'unknown kind ""'],
  ["none,lb", '"none" cannot be part of a list'],
  ["lb,all", '"all" cannot be part of a list'],
] as const)("rejects %j and lists the valid kinds", ([text, problem]) => {
  expect(() => parseRemoteControl(text)).toThrow(
    `${problem} (expected all, none, or a comma-separated list of: lb, state, keys, events, queries)`,
  );
});

test.for(["load", "lb-other", "gossipd-other", "constructor"])(
  "classifies %s as a user query",
  (name) => {
    expect(classifyQuery(name)).toBe("queries");
  },
);
