import { expect, test } from "vitest";
import { describeTagChanges } from "../../../src/observe/tag-changes.ts";

const toTags = (tags: object) => new Map(Object.entries(tags));

test.for([
  [{ role: "web" }, { role: "web" }, ""],
  [
    { role: "web", old: "1" },
    { zone: "b", role: "db" },
    "old=1 removed, role: web → db, zone=b added",
  ],
  [{}, { note: "" }, "note= added"],
  [{}, { n: "👍".repeat(200), z: "1" }, `n=${"👍".repeat(48)}… added, z=1 added`],
  [{}, { ["k".repeat(200)]: "1" }, `${"k".repeat(160)}…`],
] as const)("describes the change from %j to %j", ([before, after, expected]) => {
  expect(describeTagChanges(toTags(before), toTags(after))).toBe(expected);
});
