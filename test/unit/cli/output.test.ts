import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  escapeControlCharacters,
  escapeControlsAndWhitespace,
  formatColumns,
  formatGoJson,
  toSortedObject,
} from "../../../src/cli/output.ts";
import { anyCharacter } from "../../support/arbitraries.ts";

test("formatColumns pads every column except the last to its widest cell", () => {
  const rows = [
    ["a", "10.0.0.1:7946", "alive", ""],
    ["long-name", "10.0.0.2:1", "leaving", "k=v"],
    ["é", "10.0.0.3:7946", "left", ""],
  ];
  expect(formatColumns(rows)).toBe(
    [
      "a          10.0.0.1:7946  alive    ",
      "long-name  10.0.0.2:1     leaving  k=v",
      "é          10.0.0.3:7946  left",
    ].join("\n"),
  );
  expect(formatColumns([])).toBe("");
});

test.for([
  ["tab\tnewline\ncr\r", "tab\\tnewline\\ncr\\r"],
  ["bell\u0007 esc\u001b[31m del\u007f", "bell\\x07 esc\\x1b[31m del\\x7f"],
  ["c1\u009b line\u2028 par\u2029", "c1\\u009b line\\u2028 par\\u2029"],
  ["turned\u202eround\u2066", "turned\\u202eround\\u2066"],
  ["as it is: |,= é日本 \u{1f600} \\n", "as it is: |,= é日本 \u{1f600} \\n"],
] as const)(
  "escapes the control characters in %j and leaves other text unchanged",
  ([text, expected]) => {
    expect(escapeControlCharacters(text)).toBe(expected);
  },
);

test("escapes all whitespace in a name so that it stays a single field", async () => {
  expect(escapeControlsAndWhitespace("a b\u00a0c\u3000d\t")).toBe("a\\x20b\\u00a0c\\u3000d\\t");
  await fc.assert(
    fc.property(fc.string({ unit: anyCharacter, minLength: 1 }), (name) => {
      expect(`${escapeControlsAndWhitespace(name)} x`.split(/\s+/u)).toHaveLength(2);
    }),
  );
});

test("toJson indents and escapes like Go's encoder", () => {
  expect(formatGoJson({ a: "<&>\u2028", b: {}, c: null })).toBe(
    '{\n  "a": "\\u003c\\u0026\\u003e\\u2028",\n  "b": {},\n  "c": null\n}',
  );
});

test("toSortedObject sorts keys and keeps a key named __proto__", () => {
  const pairs = new Map([
    ["b", "1"],
    ["__proto__", "2"],
    ["a", "3"],
  ]);
  expect(formatGoJson(toSortedObject(pairs))).toBe(
    '{\n  "__proto__": "2",\n  "a": "3",\n  "b": "1"\n}',
  );
});
