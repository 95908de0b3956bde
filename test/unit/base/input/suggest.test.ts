import { expect, test } from "vitest";
import { findClosestMatch } from "../../../../src/base/input/suggest.ts";

const known = ["bind", "node_name", "retry_join", "skip_leave_on_interrupt", "tags"];

test.for([
  ["bnid", "bind"],
  ["tag", "tags"],
  ["Bind", "bind"],
  ["nodename", "node_name"],
  ["retry-join", "retry_join"],
  ["name", undefined],
  ["x", undefined],
  ["leave_on_interrupt", undefined],
  ["", undefined],
] as const)("findClosestMatch for '%s' returns %s", ([input, expected]) => {
  expect(findClosestMatch(input, known)).toBe(expected);
});

test("returns undefined when there are no candidates", () => {
  expect(findClosestMatch("bind", [])).toBeUndefined();
});
