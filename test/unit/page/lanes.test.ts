import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type CellDetailLevel,
  chooseCellLayout,
  findGroupingTags,
  groupMembersByTag,
} from "../../../src/page/lanes.ts";
import { createMemberInfo } from "../../support/members.ts";
import { manyMembers } from "../../support/page/page-fixtures.ts";

test("sorts members by name in natural order", () => {
  const members = ["web-10", "web-2", "db-1"].map((name) => createMemberInfo(name));
  const [lane] = groupMembersByTag(members, undefined);
  expect(lane?.members.map(({ name }) => name)).toEqual(["db-1", "web-2", "web-10"]);
});

test("groups members by tag value, with untagged members last", () => {
  const members = [
    createMemberInfo("a", { tags: { role: "web" } }),
    createMemberInfo("b"),
    createMemberInfo("c", { tags: { role: "db" } }),
    createMemberInfo("d", { tags: { role: "web" } }),
  ];
  const lanes = groupMembersByTag(members, "role").map(
    (lane) => [lane.value, lane.members.map(({ name }) => name).join()] as const,
  );
  expect(lanes).toEqual([
    ["db", "c"],
    ["web", "a,d"],
    ["", "b"],
  ]);
});

test("does not treat the inherited constructor property as a tag", () => {
  const members = [createMemberInfo("a", { tags: { constructor: "x" } }), createMemberInfo("b")];
  expect(groupMembersByTag(members, "constructor").map(({ value }) => value)).toEqual(["x", ""]);
});

test("offers a tag as a group-by option only if it has a small number of distinct values", () => {
  const members = Array.from({ length: 20 }, (_, index) =>
    createMemberInfo(`n${index}`, {
      tags: { id: String(index), role: index % 2 ? "a" : "b", all: "x" },
    }),
  );
  expect(findGroupingTags(members)).toEqual(["role"]);
});

test.for<[number, number, CellDetailLevel]>([
  [1, 640, "full"],
  [12, 640, "full"],
  [60, 640, "name"],
  [200, 640, "small"],
  [200, 1_200, "small"],
  [1_000, 640, "dot"],
  [1_000, 1_200, "dot"],
])(
  "the grid for %i members at a width of %i pixels uses detail level %s",
  ([count, width, detail]) => {
    expect(chooseCellLayout(groupMembersByTag(manyMembers(count), "role"), width).detail).toBe(
      detail,
    );
  },
);

test("cells fit the available width and are wide enough for the names", async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 160, max: 2_000 }),
      fc.array(fc.string({ minLength: 1, maxLength: 128 }), { minLength: 1, maxLength: 300 }),
      (width, names) => {
        const lanes = groupMembersByTag(
          names.map((name) => createMemberInfo(name)),
          undefined,
        );
        const cells = chooseCellLayout(lanes, width);
        expect(cells.width).toBeLessThanOrEqual(width);
        const longest = Math.min(30, Math.max(...names.map(({ length }) => length)));
        if (cells.detail !== "dot") {
          expect(cells.width).toBeGreaterThanOrEqual(Math.min(width, 6 * longest));
        }
      },
    ),
  );
});
