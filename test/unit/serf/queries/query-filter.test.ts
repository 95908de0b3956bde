import { expect, test } from "vitest";
import { PatternCache } from "../../../../src/serf/queries/pattern-cache.ts";
import { matchesFilters } from "../../../../src/serf/queries/query-inbox.ts";
import { encodeQueryFilter } from "../../../../src/wire/serf-codec.ts";
import type { QueryFilter } from "../../../../src/wire/serf-messages.ts";
import { createTestSerfContext } from "../../../support/cluster/serf-context.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

const tags = new Map([["role", "web-frontend"]]);

function match(encoded: readonly Uint8Array[]): { matched: boolean; warned: string[] } {
  const log = new RecordedLog();
  const matched = matchesFilters(
    createTestSerfContext({ config: { tags }, log }),
    new PatternCache(),
    encoded,
  );
  return { matched, warned: log.messagesAt("warn") };
}

test.for<{ filters: QueryFilter[]; matched: boolean }>([
  { filters: [], matched: true },
  { filters: [{ kind: "nodes", nodes: ["other", "self"] }], matched: true },
  { filters: [{ kind: "nodes", nodes: ["other"] }], matched: false },
  { filters: [{ kind: "nodes", nodes: [] }], matched: false },
  { filters: [{ kind: "tag", tag: "role", expr: "web" }], matched: true },
  { filters: [{ kind: "tag", tag: "role", expr: "^web$" }], matched: false },
  { filters: [{ kind: "tag", tag: "dc", expr: "^$" }], matched: true },
  { filters: [{ kind: "tag", tag: "dc", expr: "." }], matched: false },
  {
    filters: [
      { kind: "nodes", nodes: ["self"] },
      { kind: "tag", tag: "role", expr: "db" },
    ],
    matched: false,
  },
])(
  "matching the filters $filters against a member with role web-frontend returns $matched",
  ({ filters, matched }) => {
    expect(match(filters.map(encodeQueryFilter))).toEqual({ matched, warned: [] });
  },
);

test("logs a warning and reports no match for an invalid filter expression", () => {
  expect(match([encodeQueryFilter({ kind: "tag", tag: "role", expr: "(" })])).toEqual({
    matched: false,
    warned: ["failed to compile filter regex (()"],
  });
});

test.for([
  { what: "an empty filter", hex: "" },
  { what: "a filter of an unknown type", hex: "0590" },
  { what: "a truncated filter", hex: "0092a573656c66" },
])("treats $what as a non-matching query filter", ({ hex }) => {
  expect(match([Buffer.from(hex, "hex")]).matched).toBe(false);
});

test("does not match if the total cost of the expressions exceeds the limit", () => {
  const heavy = encodeQueryFilter({ kind: "tag", tag: "role", expr: "(web|.){300}|web" });
  expect(match([heavy, heavy])).toEqual({ matched: true, warned: [] });
  expect(match([heavy, heavy, heavy])).toEqual({
    matched: false,
    warned: ["query filters are too large to evaluate"],
  });
});

test.for([
  { extra: "", matched: true },
  { extra: "w", matched: false },
])("evaluates filters up to a total cost of 4,096 (matched: $matched)", ({ extra, matched }) => {
  const filters = [...new Array(4).fill("x{1000}y{22}|w"), extra];
  expect(
    match(filters.map((expr) => encodeQueryFilter({ kind: "tag", tag: "role", expr }))).matched,
  ).toBe(matched);
});
