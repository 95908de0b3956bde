import { describe, expect, test } from "vitest";
import type { MemberInfo } from "../../../src/observe/member-info.ts";
import {
  createSearchFilter,
  formatTagTerm,
  isSearchActive,
} from "../../../src/page/member-search.ts";
import {
  type DisplayMember,
  type DisplayStatus,
  getDisplayStatus,
  type SortColumn,
  sortMembers,
} from "../../../src/page/members.ts";
import { createMemberInfo } from "../../support/members.ts";

const members: readonly MemberInfo[] = [
  createMemberInfo("web-10", { tags: { role: "web", dc: "east" }, lastRttMillis: 3 }),
  createMemberInfo("web-9", {
    tags: { role: "web", dc: "west" },
    lastRttMillis: null,
    rttMillis: 1,
  }),
  createMemberInfo("db-1", { status: "failed", lastRttMillis: null, rttMillis: null }),
  createMemberInfo("db-2", { suspectedBy: ["web-9"], lastRttMillis: 2, address: "10.9.8.7:7946" }),
  createMemberInfo("old", { status: "left", suspectedBy: ["web-9"], lastRttMillis: 9 }),
];

test.for<[Partial<DisplayMember>, DisplayStatus]>([
  [{}, "alive"],
  [{ suspectedBy: ["a"] }, "suspected"],
  [{ status: "leaving", suspectedBy: ["a"] }, "suspected"],
  [{ status: "leaving" }, "leaving"],
  [{ status: "failed", suspectedBy: ["a"] }, "failed"],
  [{ status: "none" }, "alive"],
  [{ tags: { state: "ready" } }, "alive"],
  [{ tags: { state: "starting" } }, "unready"],
  [{ tags: { state: "starting", degraded: "slow" } }, "slow"],
  [{ tags: { state: "draining" } }, "draining"],
  [{ tags: { state: "draining" }, isOut: true }, "out"],
  [{ tags: { state: "maint" } }, "maintenance"],
  [{ tags: { state: "draining" }, suspectedBy: ["a"] }, "suspected"],
  [{ tags: { state: "maint" }, status: "failed" }, "failed"],
])("a member with %o is displayed as %s", ([overrides, status]) => {
  expect(getDisplayStatus({ ...createMemberInfo("n"), ...overrides })).toBe(status);
});

describe("member search", () => {
  test.for<[string, readonly DisplayStatus[], readonly string[]]>([
    ["", [], ["web-10", "web-9", "db-1", "db-2", "old"]],
    ["WEB", [], ["web-10", "web-9"]],
    ["role=web dc=west", [], ["web-9"]],
    ["role=web dc=w", [], []],
    ["10.9", [], ["db-2"]],
    ["east", [], ["web-10"]],
    ["role=", [], ["web-10", "web-9"]],
    ["", ["failed", "suspected"], ["db-1", "db-2"]],
    ["2", ["suspected"], ["db-2"]],
    ["nobody", [], []],
  ])(
    "searching for %j with the status filter %j returns the members %j",
    ([text, statuses, names]) => {
      const matches = members.filter(createSearchFilter({ text, statuses }));
      expect(matches.map(({ name }) => name)).toEqual(names);
    },
  );

  test("the term for a tag finds only the member that has exactly that tag", () => {
    const values = ["web", "web-canary", "web ops", "", "a=b", 'say "hi"', "a\\ b", "a\nb"];
    const tags = ["role", "my role", "a=b"].flatMap((key) => values.map((value) => [key, value]));
    const all = tags.map(([key, value]) => createMemberInfo("n", { tags: { [key]: value } }));
    for (const [index, [key, value]] of tags.entries()) {
      const text = formatTagTerm(key, value);
      expect(all.filter(createSearchFilter({ text, statuses: [] })), text).toEqual([all[index]]);
    }
  });

  test.for(["zone=eu-1", "ZONE=Eu-1", "zone="])("%s finds the tag Zone=EU-1", (text) => {
    const member = createMemberInfo("n", { tags: { Zone: "EU-1" } });
    expect(createSearchFilter({ text, statuses: [] })(member)).toBe(true);
  });

  test("treats a blank search as inactive", () => {
    expect(isSearchActive({ text: "  ", statuses: [] })).toBe(false);
    expect(isSearchActive({ text: "a", statuses: [] })).toBe(true);
  });
});

test.for<[SortColumn, boolean, readonly string[]]>([
  ["name", false, ["db-1", "db-2", "old", "web-9", "web-10"]],
  ["name", true, ["web-10", "web-9", "old", "db-2", "db-1"]],
  ["status", false, ["db-1", "db-2", "old", "web-9", "web-10"]],
  ["role", false, ["web-9", "web-10", "db-1", "db-2", "old"]],
  ["rtt", false, ["web-9", "db-2", "web-10", "old", "db-1"]],
  ["rtt", true, ["old", "web-10", "db-2", "web-9", "db-1"]],
])("sorting by %s (descending: %s) gives %j", ([column, descending, names]) => {
  expect(sortMembers(members, { column, descending }).map(({ name }) => name)).toEqual(names);
});
