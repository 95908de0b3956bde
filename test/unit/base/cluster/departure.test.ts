import { expect, test } from "vitest";
import { hasLeftUndrained } from "../../../../src/base/cluster/departure.ts";
import { createMember } from "../../../support/members.ts";

test.for([
  ["left", { state: "ready" }, true],
  ["left", { state: "starting" }, true],
  ["leaving", { state: "ready" }, true],
  ["left", { state: "draining" }, false],
  ["left", { state: "maint" }, false],
  ["left", { state: "up" }, false],
  ["left", {}, false],
  ["failed", { state: "ready" }, false],
  ["alive", { state: "ready" }, false],
])("a member that is %s with %j has left undrained: %s", ([status, tags, expected]) => {
  expect(hasLeftUndrained(createMember("web1", { status, tags }))).toBe(expected);
});
