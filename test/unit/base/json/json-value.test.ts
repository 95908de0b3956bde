import * as fc from "fast-check";
import { expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { tryParseJson } from "../../../../src/base/json/json-object.ts";
import { findJsonLayout, parseFirstJsonValue } from "../../../../src/base/json/json-value.ts";

test.for([
  { text: '{"a":1}', value: { a: 1 } },
  { text: '  {"a":1} {"b":2}', value: { a: 1 } },
  { text: '{"a":"}\\"{"} rest', value: { a: '}"{' } },
  { text: '[{"a":[]}]]', value: [{ a: [] }] },
  { text: "null trailing", value: null },
  { text: '{"a":1} // one', value: { a: 1 } },
  { text: "12,", value: 12 },
  { text: '"x" y', value: "x" },
])("parses only the first JSON value in $text", ({ text, value }) => {
  expect(parseFirstJsonValue(text)).toEqual(value);
});

test("locates a syntax error after very long strings", () => {
  const text = `["${"x".repeat(9_000_000)}", "${"\\n".repeat(1_000_000)}" 1]`;
  expect(() => parseFirstJsonValue(text)).toThrow(`column ${text.length - 1}: expected a comma`);
});

const truncated = "unexpected end of file; check for a missing closing bracket";
const unquoted = "unexpected text; keys and strings must be in double quotes";
const noComma = "expected a comma or a matching closing bracket";
const unclosed = "the string has no closing quote on this line";
const badString = "the string has an invalid escape or a control character";

function at(line: number, column: number, problem: string): string {
  return `invalid JSON at line ${line}, column ${column}: ${problem}`;
}

test.for([
  ["", "file is empty (expected JSON)"],
  [" \n", "file is empty (expected JSON)"],
  ['{"a":1', truncated],
  ["[[1],\n", truncated],
  ['{"a', at(1, 2, unclosed)],
  ['["a\\"]', at(1, 2, unclosed)],
  ['["a\nb"]', at(1, 2, unclosed)],
  ["{a:1}", at(1, 2, unquoted)],
  ["{1:1}", at(1, 2, "expected a key in double quotes")],
  ['{"a" 1}', at(1, 6, "expected a colon")],
  ['{"a":1,}', at(1, 8, "trailing commas are not allowed")],
  ["[1,\r\n]", at(2, 1, "trailing commas are not allowed")],
  ['{\n  "a": 1\n  "b": 2\n}', at(3, 3, noComma)],
  ["# web\n{}", at(1, 1, "comments are not allowed in JSON")],
  ['{"a":1, // one\n}', at(1, 9, "comments are not allowed in JSON")],
  ["[/* one", at(1, 2, "comments are not allowed in JSON")],
  ["[1}", at(1, 3, noComma)],
  ["[01]", at(1, 3, noComma)],
  ["[1.]", at(1, 2, "incomplete number")],
  ["[truely]", at(1, 2, unquoted)],
  ['["\\x"]', at(1, 2, badString)],
  ['["\t"]', at(1, 2, badString)],
  ["[}]", at(1, 2, "expected a value")],
  ["nonsense", at(1, 1, unquoted)],
  ["}", at(1, 1, "expected a value")],
] as const)("rejects %j with: %s", ([text, message]) => {
  expect(() => parseFirstJsonValue(text)).toThrow(new OperatorError(message));
});

test("accepts the same sequences of JSON tokens as JSON.parse", async () => {
  const character = fc.constantFrom(...'[[]]{{}},,::""\\u0123-+.eE tfn \n/*\u00a0');
  const token = fc.constantFrom("true", "null", '"a"', '"a":', "1", "-0.5e3", "[", "]", "{", "}");
  const sequences = fc.array(fc.oneof(character, token), { maxLength: 12 });
  const texts = sequences.map((parts) => `[${parts.join("")}]`);
  await fc.assert(
    fc.property(fc.oneof(texts, fc.json({ maxDepth: 3 })), (text) => {
      const valueEnd = findJsonLayout(text)?.valueEnd;
      if (tryParseJson(text) !== undefined) expect(valueEnd).toBe(text.length);
      else if (valueEnd !== undefined) expect(parseFirstJsonValue(text)).toBeDefined();
    }),
    { numRuns: 2_000 },
  );
});

test("does not quote the input in a syntax error", () => {
  const key = "c2VjcmV0IGtleSBvZiAxNg==";
  for (const text of [`["${key}", x]`, `["${key}" "${key}"]`, `{"rpc_auth": ${key}}`, key]) {
    expect(() => parseFirstJsonValue(text)).toThrow(/^(?!.*(c2V|MTY|Ng==)).*line 1/);
  }
});
