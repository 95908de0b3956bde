import { expect, test } from "vitest";
import {
  computeLargeListLimit,
  countOmittedLines,
} from "../../../../src/system/subprocess/list-variable.ts";

const kib = 1024;

test.for([
  { stackKib: 8192, inheritedKib: 10, limitKib: 127 },
  { stackKib: Number.POSITIVE_INFINITY, inheritedKib: 10, limitKib: 127 },
  { stackKib: 8192, inheritedKib: 1648, limitKib: 100 },
  { stackKib: 8192, inheritedKib: 1900, limitKib: 64 },
  { stackKib: 1024, inheritedKib: 10, limitKib: 64 },
  { stackKib: 0, inheritedKib: 10, limitKib: 64 },
])(
  "allows $limitKib KiB with a stack of $stackKib KiB and $inheritedKib KiB of variables",
  (row) => {
    const limit = computeLargeListLimit(row.stackKib * kib, {
      A: "x".repeat(row.inheritedKib * kib),
    });
    expect(Math.round(limit / kib)).toBe(row.limitKib);
  },
);

test.for([
  { lines: ["ab", "cd"], omitted: 0 },
  { lines: ["ab", "cde", ""], omitted: 2 },
  { lines: ["ab", "üü"], omitted: 1 },
  { lines: ["ab", "\0"], omitted: 1 },
])("omits $omitted of $lines from 6 bytes", ({ lines, omitted }) => {
  expect(countOmittedLines(lines, 6)).toBe(omitted);
});
