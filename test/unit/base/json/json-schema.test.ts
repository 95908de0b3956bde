import { describe, expect, test } from "vitest";
import * as json from "../../../../src/base/json/json-schema.ts";

const point = json.object({ x: json.integer, label: json.string.optional });

describe("parsing", () => {
  test.for<[string, json.Schema<unknown>, string, unknown]>([
    ["drops an unknown field", point, '{"x":1,"y":2}', { x: 1 }],
    ["rejects a missing field", point, "{}", undefined],
    ["rejects an optional field of the wrong type", point, '{"x":1,"label":null}', undefined],
    ["rejects an array in place of an object", json.object({}), "[]", undefined],
    ["rejects invalid JSON", point, '{"x":', undefined],
    ["ignores inherited properties", json.object({ valueOf: json.string.optional }), "{}", {}],
    ["accepts null for a nullable value", json.string.nullable, "null", null],
    ["replaces an invalid value with the fallback", json.count.orElse(7), "-1", 7],
    [
      "fills in a missing field with null",
      json.object({ a: json.string.orNull }),
      "{}",
      { a: null },
    ],
    ["omits an invalid field", json.object({ a: json.onlyTrue.orUndefined }), '{"a":false}', {}],
    ["fills in a default", json.object({ a: json.count.withDefault(3) }), "{}", { a: 3 }],
    ["rejects an invalid value despite a default", json.count.withDefault(3), "0.5", undefined],
    ["accepts both ends of a range", json.array(json.integerInRange(0, 2)), "[0,2]", [0, 2]],
    ["rejects a value above the range", json.integerInRange(0, 2), "3", undefined],
    ["rejects an unknown enum value", json.oneOf("a", "b"), '"c"', undefined],
    ["rejects an array with an invalid item", json.strings, '["a",1]', undefined],
    ["skips invalid and excess items", json.lenientArray(json.count, 3), '[1,"x",2,3]', [1, 2]],
    ["rejects a record with a number", json.stringRecord, '{"a":1}', undefined],
    ["skips a number in a map", json.lenientStringMap, '{"a":1,"b":""}', new Map([["b", ""]])],
    [
      "names the elements of a tuple",
      json.tuple({ a: json.count, b: json.string.optional }),
      "[1]",
      { a: 1 },
    ],
    [
      "uses the first matching choice",
      json.anyOf(json.string, point, json.unknown),
      '{"x":1,"y":2}',
      { x: 1 },
    ],
    [
      "rejects a value that fails to convert",
      json.array(json.string.transform(() => undefined)),
      '["a"]',
      undefined,
    ],
  ])("%s", ([, schema, text, expected]) => {
    expect(schema.parseText(text)).toStrictEqual(expected);
  });

  test("names the first invalid field of a request and what it must be", () => {
    const fields = { name: json.string, relays: json.integerInRange(0, 255).withDefault(0) };
    const createError = (key: string, expected: string) => new Error(`${key} must be ${expected}`);
    expect(() => json.parseFields(fields, { name: "a", relays: 256 }, createError)).toThrow(
      "relays must be an integer from 0 to 255",
    );
  });
});

describe("documents from other releases", () => {
  const counted = json.object({ n: json.count.orElse(7) });
  const items = json.lenientArray(json.object({ kind: json.oneOf("a", "b") }));
  const row = json.tuple({ name: json.string, times: json.count.orElse(1) });

  test.for<[string, json.Schema<unknown>, string, unknown]>([
    ["uses the fallback for a field that is not written yet", counted, "{}", { n: 7 }],
    ["uses the fallback for null", counted, '{"n":null}', { n: 7 }],
    ["uses the fallback for a field whose type has changed", counted, '{"n":[1]}', { n: 7 }],
    ["keeps a zero instead of the fallback", counted, '{"n":0}', { n: 0 }],
    ["skips an item of a new kind", items, '[{"kind":"c"},{"kind":"a","x":1}]', [{ kind: "a" }]],
    ["rejects an object in place of a lenient array", items, "{}", undefined],
    ["ignores additional elements of a tuple", row, '["a",2,"new"]', { name: "a", times: 2 }],
    ["fills in the missing elements of a tuple", row, '["a"]', { name: "a", times: 1 }],
    [
      "keeps tags that are named like properties of every object",
      json.lenientStringMap,
      '{"constructor":"a","__proto__":"b"}',
      new Map([
        ["constructor", "a"],
        ["__proto__", "b"],
      ]),
    ],
  ])("%s", ([, schema, text, expected]) => {
    expect(schema.parseText(text)).toStrictEqual(expected);
  });
});

test("the JSON Schema requires fields that are not optional, and refers to named schemas", () => {
  const components: json.Components = {};
  const schema = json.object({
    id: json.named("Id", json.string).nullable,
    size: json.number.orNull.describe("In bytes."),
    note: json.string.orUndefined,
    quiet: json.boolean.withDefault(false),
  });
  expect(schema.toJsonSchema(components)).toEqual({
    type: "object",
    properties: {
      id: { oneOf: [{ $ref: "#/components/schemas/Id" }, { type: "null" }] },
      size: { type: ["number", "null"], description: "In bytes." },
      note: { type: "string" },
      quiet: { type: "boolean", default: false },
    },
    required: ["id", "size"],
    additionalProperties: false,
  });
  expect(components).toEqual({ Id: { type: "string" } });
});
