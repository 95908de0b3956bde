import { expect, test } from "vitest";
import { warnAboutIgnoredJson } from "../../../../src/base/json/ignored-json.ts";

function collectWarnings(text: string): string[] {
  const warnings: string[] = [];
  const file = { path: "a.json", text, knownKeys: new Set(["encrypt_key"]) };
  warnAboutIgnoredJson(file, (warning) => warnings.push(warning));
  return warnings;
}

test.for(["", "{}", "{} \r\n\t\n", '{"a": "} x"}', '{"a": 1', '{"a" 1} x', "null\n"])(
  "does not warn about trailing data in %j",
  (text) => {
    expect(collectWarnings(text)).toEqual([]);
  },
);

test.for([
  { text: "{}}", position: "line 1, column 3" },
  { text: '["a"]\r\n["b"]\r\n', position: "line 2, column 1" },
  { text: "\n{}\n\n  # comment", position: "line 4, column 3" },
  { text: "null {}", position: "line 1, column 6" },
])("reports that the trailing data in $text starts at $position", ({ position, text }) => {
  expect(collectWarnings(text)).toEqual([expect.stringContaining(`ignored from ${position} `)]);
});

test("the trailing data warning lists known config keys but no values or unknown keys", () => {
  const text = '{\n  "tags": {"role": "web"}},\n  "Encrypt_Key": "secret", "secret": 1\n}\n';
  expect(collectWarnings(text)).toEqual([
    'Warning: a.json: trailing data is ignored from line 2, column 27 to the end of the file, including "encrypt_key". ' +
      "The JSON value ends at line 2, column 26: check for an extra closing bracket, move the data into the value, or delete it.",
  ]);
});
