import * as fc from "fast-check";
import { RE2JS } from "re2js";
import { expect, test } from "vitest";
import {
  compileRe2Pattern,
  estimateRegexCost,
  PatternCache,
} from "../../../../src/serf/queries/pattern-cache.ts";

test.for([
  { expression: "^web$", text: "web", matches: true },
  { expression: "web", text: "a web of lies", matches: true },
  { expression: "", text: "", matches: true },
  { expression: "^$", text: "x", matches: false },
  { expression: "(?i)WEB", text: "web", matches: true },
  { expression: "\\pL+", text: "é", matches: true },
])("matching $expression against $text returns $matches", ({ expression, text, matches }) => {
  expect(new PatternCache().compile(expression)?.test(text)).toBe(matches);
});

test.for([
  "(",
  "[",
  "a**",
  "(?<=a)b",
  "(a)\\1",
  "a{1001}",
  "x".repeat(1_025),
  "(.{100})".repeat(90),
])("rejects the expression %s", (expression) => {
  const patterns = new PatternCache();
  expect(patterns.compile(expression)).toBeUndefined();
  expect(patterns.compile(expression)).toBeUndefined();
});

test("evaluates a pathological expression without catastrophic backtracking", () => {
  const pattern = new PatternCache().compile("^(a+)+$");
  expect(pattern?.test(`${"a".repeat(500)}!`)).toBe(false);
});

test("caches the 32 most recently used expressions", () => {
  const patterns = new PatternCache();
  const first = patterns.compile("a");
  for (let index = 0; index < 31; index += 1) patterns.compile(`b${index}`);
  expect(patterns.compile("a")).toBe(first);
  for (let index = 0; index < 32; index += 1) patterns.compile(`c${index}`);
  expect(patterns.compile("a")).not.toBe(first);
});

test("does not cache an expensive expression", () => {
  const patterns = new PatternCache();
  const large = "a".repeat(257);
  expect(patterns.compile(large)).not.toBe(patterns.compile(large));
});

test.for([
  { expression: "abc", cost: 3 },
  { expression: "[abc]d", cost: 2 },
  { expression: "(ab){10}", cost: 30 },
  { expression: "((ab){10}c){10}", cost: 320 },
  { expression: "a{3,5}", cost: 5 },
  { expression: "a{3,}", cost: 3 },
  { expression: "a{0}", cost: 1 },
  { expression: "a{,3}", cost: 5 },
  { expression: "\\(a\\)", cost: 3 },
  // A parenthesis inside a character class or a quoted literal must not affect grouping.
  { expression: "(aa[(]b){1000}", cost: 5_000 },
  { expression: "(aa[]()]b){1000}", cost: 5_000 },
  { expression: "(aa[[:alpha:](]b){1000}", cost: 5_000 },
  { expression: "(aa\\Q(\\Eb){1000}", cost: 9_000 },
  { expression: "x".repeat(1_025), cost: Number.POSITIVE_INFINITY },
])("estimates the cost of $expression as $cost", ({ expression, cost }) => {
  expect(estimateRegexCost(expression)).toBe(cost);
});

test("never throws for an arbitrary expression", async () => {
  const piece = fc.constantFrom(..."ab()[]{}|*+?^$.\\-:,19QE".split(""), "{9,99}", "[^", "(?:");
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 60 }), (pieces) => {
      const pattern = new PatternCache().compile(pieces.join(""));
      expect(typeof (pattern?.test("aab1") ?? false)).toBe("boolean");
    }),
  );
});

test("compiles a simple expression to a native RegExp that matches like RE2", async () => {
  const stringOf = (...units: string[]) =>
    fc.string({ unit: fc.constantFrom(...units), maxLength: 3 });
  const expressions = fc
    .tuple(fc.constantFrom("", "^"), stringOf("a", "-", "."), fc.constantFrom("", "$"))
    .map((parts) => parts.join(""));
  const inputs = stringOf("a", "A", "-", "\n", "\r", "\u2028", "\u{1f600}", "\udc80");
  const matchesLikeRe2 = fc.property(expressions, inputs, (expression, text) => {
    const pattern = compileRe2Pattern(expression);
    expect(pattern).toBeInstanceOf(RegExp);
    expect(pattern.test(text)).toBe(RE2JS.compile(expression).test(text));
  });
  await fc.assert(matchesLikeRe2, { numRuns: 2_000 });
});

test.for([
  { expression: "a".repeat(1_024), cost: 1_024 },
  { expression: "a{3}{2}", cost: 6 },
  { expression: "ab(cd){2}", cost: 8 },
  { expression: "ab(cd", cost: 4 },
  { expression: "a)", cost: 2 },
  { expression: "{5}", cost: 0 },
])("estimates a cost of $cost for $expression", ({ cost, expression }) => {
  expect(estimateRegexCost(expression)).toBe(cost);
});
