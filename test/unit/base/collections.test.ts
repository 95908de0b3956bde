import * as fc from "fast-check";
import { expect, test } from "vitest";
import { diffByIdentity } from "../../../src/base/collections.ts";

test("diffByIdentity returns the objects that are in only one list, in their order", async () => {
  const items = Array.from({ length: 6 }, (_, id) => ({ id }));
  // Lists in the same order share their ends, and shuffled ones have moved objects.
  const list = fc.oneof(fc.subarray(items), fc.shuffledSubarray(items));
  await fc.assert(
    fc.property(list, list, (before, after) => {
      expect(diffByIdentity(before, after)).toEqual({
        removed: before.filter((item) => !after.includes(item)),
        added: after.filter((item) => !before.includes(item)),
      });
    }),
  );
});
