import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { findJsonSyntaxError, parseFirstJsonValue } from "../../../../src/base/json/json-value.js";

test.for([
  { text: '{"a":1}', value: { a: 1 } },
  { text: '  {"a":1} {"b":2}', value: { a: 1 } },
  { text: '{"a":"}\\"{"} rest', value: { a: '}"{' } },
  { text: '[{"a":[]}]]', value: [{ a: [] }] },
  { text: "null trailing", value: null },
  { text: "12,", value: 12 },
  { text: '"x" y', value: "x" },
])("parses only the first JSON value in $text", ({ text, value }) => {
  expect(parseFirstJsonValue(text)).toEqual(value);
});

test("locates a syntax error after very long strings", () => {
  const text = `["${"x".repeat(9_000_000)}", "${"\\n".repeat(1_000_000)}" 1]`;
  const index = text.length - 2;
  expect(findJsonSyntaxError(text, 0)).toEqual({ index, expected: '"," or "]"' });
});

function syntaxErrorAt(line: number, column: number, expected: string): string {
  return `invalid JSON at line ${line}, column ${column}: expected ${expected}`;
}

test.for([
  { text: "", fault: /^file is empty \(expected JSON\)$/ },
  { text: " \n", fault: /^file is empty \(expected JSON\)$/ },
  {
    text: '{"a":1',
    fault: /^unexpected end of file; check for a missing closing bracket or quote$/,
  },
  { text: '{"a', fault: /^unexpected end of file; check for a missing closing bracket or quote$/ },
  {
    text: '["a\\"]',
    fault: /^unexpected end of file; check for a missing closing bracket or quote$/,
  },
  { text: "{a:1}", fault: syntaxErrorAt(1, 2, "a key in double quotes") },
  { text: '{"a" 1}', fault: syntaxErrorAt(1, 6, "a colon") },
  { text: '{"a":1,}', fault: syntaxErrorAt(1, 8, "a key in double quotes") },
  { text: '{\n  "a": 1\n  "b": 2\n}', fault: syntaxErrorAt(3, 3, '"," or "}"') },
  { text: "# web\n{}", fault: /expected a value; comments are not allowed in JSON$/ },
  {
    text: '{"a":1, // one\n}',
    fault: /column 9: expected a key .*; comments are not allowed in JSON$/,
  },
  { text: "[1,\n]", fault: /line 2, column 1: .*; trailing commas are not allowed$/ },
  { text: "[1 2]", fault: syntaxErrorAt(1, 4, '"," or "]"') },
  { text: "[1,]", fault: syntaxErrorAt(1, 4, "a value") },
  { text: "[01]", fault: syntaxErrorAt(1, 2, "a value") },
  { text: "[truely]", fault: syntaxErrorAt(1, 2, "a value") },
  { text: '["a\nb"]', fault: /line 1, column 2: expected a single-line string/ },
  { text: '["\\x"]', fault: /line 1, column 2: expected a single-line string/ },
  { text: "[}]", fault: syntaxErrorAt(1, 2, "a value") },
  { text: "nonsense", fault: syntaxErrorAt(1, 1, "a value") },
  { text: "}", fault: syntaxErrorAt(1, 1, "a value") },
])("rejects invalid JSON $text with a descriptive error", ({ text, fault }) => {
  expect(() => parseFirstJsonValue(text)).toThrow(fault);
});

describe("findJsonSyntaxError", () => {
  const isJson = (text: string): boolean => {
    try {
      JSON.parse(text);
      return true;
    } catch {
      return false;
    }
  };

  test("agrees with JSON.parse on random sequences of JSON tokens", () => {
    const character = fc.constantFrom(...'[[]]{{}},,::""\\u0123-+.eE tfn \n');
    const token = fc.constantFrom("true", "null", '"a"', '"a":', "1", "-0.5e3", "[", "]", "{", "}");
    const sequences = fc.array(fc.oneof(character, token), { maxLength: 12 });
    fc.assert(
      fc.property(sequences, (parts) => {
        // Wrap the input in an array, because trailing data is not a syntax error.
        const text = `[${parts.join("")}]`;
        const error = findJsonSyntaxError(text, 0);
        if (isJson(text)) expect(error).toBeUndefined();
        else if (error === undefined) expect(parseFirstJsonValue(text)).toBeDefined();
      }),
      { numRuns: 2_000 },
    );
  });

  test("reports no error for valid JSON", () => {
    fc.assert(
      fc.property(fc.json(), (text) => {
        expect(findJsonSyntaxError(text, 0)).toBeUndefined();
      }),
    );
  });
});

test("does not quote the input in a syntax error", () => {
  const key = "c2VjcmV0IGtleSBvZiAxNg==";
  for (const text of [`["${key}", x]`, `["${key}" "${key}"]`, `{"rpc_auth": ${key}}`, key]) {
    expect(() => parseFirstJsonValue(text)).toThrow(/^(?!.*(c2V|MTY|Ng==)).*line 1/);
  }
});
