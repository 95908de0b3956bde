import { expect, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { encodeLocalTags, tagsEqual } from "../../../src/serf/tags.ts";
import { decodeTags } from "../../../src/wire/serf-codec.ts";

/** The encoding adds 7 bytes: the magic byte, the map header, the key `k` and a raw16 header. */
const longestValue = 512 - 7;

test("accepts tags of 512 encoded bytes and rejects 513", () => {
  expect(encodeLocalTags(new Map([["k", "v".repeat(longestValue)]]), 5)).toHaveLength(512);
  expect(() => encodeLocalTags(new Map([["k", "v".repeat(longestValue + 1)]]), 5)).toThrow(
    new OperatorError("Encoded length of tags exceeds limit of 512 bytes"),
  );
});

test("encodes only the value of the role tag under Serf protocol 2", () => {
  const tags = new Map([
    ["role", "web"],
    ["dc", "east"],
  ]);
  expect(Buffer.from(encodeLocalTags(tags, 2)).toString()).toBe("web");
  expect(encodeLocalTags(tags, 3)[0]).toBe(0xff);
});

test.for([
  { meta: "", tags: { role: "" } },
  { meta: "776562", tags: { role: "web" } },
  { meta: "ff80", tags: {} },
  { meta: "ff81a4726f6c65a3776562", tags: { role: "web" } },
])("decodes metadata $meta as $tags", ({ meta, tags }) => {
  expect(Object.fromEntries(decodeTags(Buffer.from(meta, "hex")))).toEqual(tags);
});

test("decodes metadata that is not a map as no tags", () => {
  expect(decodeTags(Buffer.from("ff93", "hex"))).toEqual(new Map());
});

test.for([
  { one: { a: "1" }, other: { a: "1" }, same: true },
  { one: { a: "1" }, other: { a: "2" }, same: false },
  { one: { a: "1" }, other: { b: "1" }, same: false },
  { one: { a: "1" }, other: { a: "1", b: "" }, same: false },
  { one: { a: "1", b: "2" }, other: { b: "2", a: "1" }, same: true },
])("tagsEqual($one, $other) returns $same", ({ one, other, same }) => {
  const tags = (record: Record<string, string | undefined>): Map<string, string> =>
    new Map(Object.entries(record).map(([name, value]) => [name, value ?? ""]));
  expect(tagsEqual(tags(one), tags(other))).toBe(same);
});
