import { expect, test } from "vitest";
import { warnAboutIgnoredJson } from "../../../../src/base/json/ignored-json.ts";
import { maxJsonDepth, tryParseJson } from "../../../../src/base/json/json-object.ts";
import { parseFirstJsonValue } from "../../../../src/base/json/json-value.ts";

function nest(depth: number): string {
  return `${"[".repeat(depth)}${"]".repeat(depth)}`;
}

function collectWarnings(text: string): string[] {
  const warnings: string[] = [];
  warnAboutIgnoredJson({ path: "a.json", text }, (warning) => warnings.push(warning));
  return warnings;
}

test("accepts the maximum nesting depth and reports the position of the next level", () => {
  expect(parseFirstJsonValue(nest(maxJsonDepth))).toBeInstanceOf(Array);
  expect(() => parseFirstJsonValue(`\n${nest(maxJsonDepth + 1)}`)).toThrow(
    "JSON is nested more than 100 levels deep at line 2, column 101",
  );
  expect(tryParseJson(nest(maxJsonDepth))).toBeInstanceOf(Array);
  expect(tryParseJson(nest(maxJsonDepth + 1))).toBeUndefined();
  expect(tryParseJson(nest(100_000))).toBeUndefined();
});

test("does not count brackets in strings or in trailing data as nesting", () => {
  const value = [`\\"${"[".repeat(500)}`];
  expect(parseFirstJsonValue(`${JSON.stringify(value)} ${nest(500)}`)).toEqual(value);
});

test("reports both positions of a duplicate key without quoting the values", () => {
  expect(collectWarnings('{"a": "secret",\n "b": {"a": 1},\n "a": "secret"}')).toEqual([
    'Warning: a.json: duplicate key "a" at line 3, column 2. The value at line 1, column 2 is ignored: merge the two values, or delete one.',
  ]);
});

test.for([
  ['[{"x": {"a": 1, "a": 2}}]', 1],
  ['{"a": 1, "\\u0061" : 2}', 1],
  ['{"a": 1, "a": 2, "a": 3}', 2],
  ['[{"a": 1}, {"a": 2}]', 0],
  ['{"a": "a", "b": ["a", "a"], "c": "\\"a\\": {"}', 0],
  ['{"a": 1, "a": 2', 0],
  [`{${'"a": 1, '.repeat(100)}"b": 1}`, 20],
] as const)("counts the duplicate keys in %s", ([text, count]) => {
  expect(collectWarnings(text)).toHaveLength(count);
});
