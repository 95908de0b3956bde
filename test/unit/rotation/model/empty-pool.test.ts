import { expect, test } from "vitest";
import { explainEmptyPool } from "../../../../src/rotation/model/empty-pool.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { parseSelector } from "../../../../src/rotation/model/selector.ts";
import { createView, member, webMembers } from "../../../support/lb/policy.ts";

function explain(selector: string, members: readonly LbMember[], includeSelf = true) {
  return explainEmptyPool({ select: parseSelector(selector), includeSelf }, createView(members));
}

test.for([
  ["role=Web", 'no member matches the selector "role=Web"; web1 has role=web'],
  ["web", 'no member matches the selector "web"; web1 has role=web,zone=a'],
  ["zone=b,role=web", 'no member matches the selector "zone=b,role=web"; web1 has role=web,zone=a'],
] as const)("shows the tags that fail the selector %s", ([selector, reason]) => {
  expect(explain(selector, [member("web1", { tags: { zone: "a" } })])).toBe(reason);
});

test("names a state tag that has an unknown value", () => {
  expect(explain("role=web", webMembers(2, { tags: { state: "up" } }))).toBe(
    "no matching member is ready; on web1, the tag state=up counts as maintenance (expected state=ready or no such tag)",
  );
});

test("describes a bounded number of members on one line", () => {
  const reason = explain("role=api", webMembers(100, { tags: { role: "a\nb".repeat(150) } }));
  expect(reason).toMatch(/^.{1,800}95 more$/);
});

test.for([
  ["a matching member", [member("web1")]],
  ["a matching member in maintenance", [member("web1", { tags: { state: "maint" } })]],
  [
    "a matching member that has left",
    [member("web1", { status: "left" }), member("db", { tags: { role: "db" } })],
  ],
  ["a matching local member", [member("lb1"), member("db", { tags: { role: "db" } })]],
  ["only balancers", [member("lb2", { tags: { role: "lb", balancer: "edge" } })]],
  ["no alive members", [member("db", { tags: { role: "db" }, status: "failed" })]],
] as const)("has nothing to explain with %s", ([, members]) => {
  expect(explain("role=web", members)).toBeUndefined();
});

test("ignores a matching local member that the pool excludes", () => {
  const members = [member("lb1"), member("db", { tags: { role: "db" } })];
  expect(explain("role=web", members, false)).toContain("db has role=db");
});
