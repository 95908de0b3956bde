import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  formatBlockRecord,
  parseBlockRecord,
  stripBlockRecords,
} from "../../../../src/proxies/blocks/block-record.ts";

test("a record round-trips, in lines of at most 100 characters", async () => {
  const items = fc.array(fc.stringMatching(/^[\w.:/-]{1,20}$/), { maxLength: 40, size: "max" });
  await fc.assert(
    fc.property(items, items, (owns, adopted) => {
      const kept = { weight: 100, mode: "reload", cookies: "off", options: ["a=1", "b=2"] };
      const lines = formatBlockRecord({ kept, owns, adopted });
      expect(parseBlockRecord(lines)).toEqual({ kept, owns, adopted });
      expect(lines.filter((line) => line.length > 100)).toEqual([]);
      expect(stripBlockRecords(`a\r\n  ${lines.join("\r\n")}\r\nb`)).toBe("a\r\nb");
    }),
  );
});

test.for([[[]], [["# gossipd is great"]], [["server a # gossipd format=2"]]] as const)(
  "finds no record in %j",
  ([lines]) => expect(parseBlockRecord(lines)).toBeUndefined(),
);

test("ignores unknown fields and an invalid weight", () => {
  expect(parseBlockRecord(["# gossipd format=3 colour=red weight=x owns=a"])).toEqual({
    kept: {},
    owns: ["a"],
    adopted: [],
  });
});
