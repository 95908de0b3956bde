import { expect, test } from "vitest";
import { findBrokenFacts, formatSnapshot, listFacts, parseSnapshot } from "./snapshot.ts";

test("a snapshot reports every entry that was removed, and none that was added", () => {
  const flags = Array.from({ length: 30 }, (_, index) => `-flag${index}=VALUE`);
  const kept = [...listFacts("Flags", flags.slice(1)), ...listFacts("Input", ['"a=1,b=2 c"'])];
  const removed = [...listFacts("Flags", flags.slice(0, 1)), ...listFacts("Keys", ["bind"])];
  const recorded = parseSnapshot(formatSnapshot("1.0.0", [...kept, ...removed]));

  expect(recorded).toHaveLength(32);
  expect(findBrokenFacts(recorded, [...kept, ["Flags", "-added"]])).toEqual([
    "Flags: -flag0=VALUE",
    "Keys: bind",
  ]);
});
