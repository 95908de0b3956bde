import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  filterSafeMemberTags,
  sanitizeLine,
  validateIp,
  validateNodeName,
  validatePort,
  validateTagValue,
  validateWeight,
} from "../../../../src/rotation/model/validation.ts";
import { anyCharacter } from "../../../support/arbitraries.ts";

describe("validateNodeName", () => {
  test.for(["web1", "web-1.example.com", "_a", "10.0.0.1:80", "a".repeat(128)])(
    "accepts the node name %s",
    (name) => {
      expect(validateNodeName(name)).toEqual({ error: undefined, value: name });
    },
  );
  const invalidNames = [
    "",
    "..",
    ".hidden",
    "-rf",
    "a b",
    "a/b",
    "../../etc/passwd",
    "a;b",
    "a#b",
    "a\\b",
    "a\nb",
    'a"b',
    "$(reboot)",
    "`id`",
    "{{ 7 }}",
    "{% include %}",
    "wéb",
    "web1\n",
    "a".repeat(10_000),
  ];
  test.for(invalidNames)("rejects %j with a short one-line error", (name) => {
    const { error } = validateNodeName(name);
    expect(error).toMatch(/^name ".*" must be 1 to 128/);
    expect(error?.length).toBeLessThan(200);
    expect(error).not.toMatch(/[\p{Cc}]/u);
  });
});

test.for(["undefined", "web.NaN", "undefined-1"])(
  "rejects %s as a node name and as a tag value",
  (value) => {
    expect(validateNodeName(value).error).toMatch(/looks like an unset variable$/);
    expect(validateTagValue(value).error).toMatch(/looks like an unset variable$/);
  },
);

describe("validateIp", () => {
  test.for([
    ["10.0.0.1", "10.0.0.1"],
    ["2001:DB8:0:0::1", "2001:db8::1"],
    ["::ffff:10.0.0.1", "10.0.0.1"],
    ["::1", "::1"],
  ])("canonicalises %s to %s", ([text, value]) => {
    expect(validateIp(text as string)).toEqual({ error: undefined, value });
  });
  test.for([
    "",
    "web1",
    "10.0.0.1:80",
    "[::1]",
    "10.0.0.01",
    "0.0.0.0",
    "::",
    "::ffff:0.0.0.0",
    "224.0.0.1",
    "::ffff:224.0.0.1",
    "255.255.255.255",
    "ff02::1",
    "fe80::1%eth0",
    "1;2",
    "1".repeat(10_000),
  ])("rejects the IP address %s", (text) => {
    expect(validateIp(text).error?.length).toBeLessThan(120);
  });
});

test.for([
  ["1", 1],
  ["65535", 65_535],
  ["0", undefined],
  ["65536", undefined],
  ["080", undefined],
  ["+80", undefined],
  ["80 ", undefined],
  ["8e1", undefined],
  ["", undefined],
])("parses the port %j as %s", ([text, value]) => {
  const result = validatePort(text as string);
  expect(result.error === undefined ? result.value : undefined).toBe(value);
});

test.for([
  ["0", 0],
  ["256", 256],
  ["257", undefined],
  ["-1", undefined],
  ["1.5", undefined],
])("parses the weight %j as %s", ([text, value]) => {
  const result = validateWeight(text as string);
  expect(result.error === undefined ? result.value : undefined).toBe(value);
});

test("accepts only single printable tokens as template tag values", () => {
  for (const good of ["eu-west-1", "", "a/b:c@d,e=f+g", "zürich"]) {
    expect(validateTagValue(good).error).toBeUndefined();
  }
  const characters = ["\n", "\r", "\t", " ", "\0", '"', "'", "`", "#", ";", "\\", "{", "}", "$"];
  for (const bad of [...characters, "\u2028", "\u0085", "\u202e", "\ud800", "\u00a0"]) {
    expect(validateTagValue(`a${bad}b`).error, JSON.stringify(bad)).toMatch(
      /^value .* must not contain/,
    );
  }
  expect(validateTagValue("a".repeat(257)).error).toContain("longer than 256");
  const tags = new Map([
    ["zone", "a"],
    ["note", "server evil 1.2.3.4:80"],
    ["__proto__; x", "a"],
  ]);
  expect([...filterSafeMemberTags(tags)]).toEqual([["zone", "a"]]);
});

test("sanitizeLine turns arbitrary text into one printable line of bounded length", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: anyCharacter, maxLength: 500 }), fc.nat(100), (text, limit) => {
      const line = sanitizeLine(text, limit);
      expect(line).not.toMatch(/(?!\p{Join_Control})[\p{C}\p{Zl}\p{Zp}]/u);
      expect([...line].length).toBeLessThanOrEqual(limit + 3);
    }),
    { seed: 1 },
  );
  expect(sanitizeLine(" a\r\n\tb \u202e ")).toBe("a b ?");
});

test.for([
  ["an emoji sequence", "👩\u200d💻", "👩\u200d💻"],
  ["a Persian word", "می\u200cرود", "می\u200cرود"],
  ["an ASCII word", "web\u200d", "web?"],
  ["a text of its own", "\u200c", "?"],
  ["a run of joiners", "é\u200d\u200d", "é\u200d?"],
])("sanitizeLine keeps a zero-width joiner only where it is needed: %s", ([, text, expected]) => {
  expect(sanitizeLine(text)).toBe(expected);
});
