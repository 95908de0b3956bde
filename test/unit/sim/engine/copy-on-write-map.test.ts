import * as fc from "fast-check";
import { expect, test } from "vitest";
import { CopyOnWriteMap } from "../../../../src/sim/engine/copy-on-write-map.ts";

const name = fc.constantFrom("a", "b", "c", "d", "e");
const change = fc.oneof(
  fc.record({ kind: fc.constant("set" as const), name, value: fc.nat(9) }),
  fc.record({ kind: fc.constant("delete" as const), name }),
);

test("behaves like a copy of the base map and never modifies the base", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(name, fc.nat(9))),
      fc.array(change, { maxLength: 30 }),
      (entries, changes) => {
        const base = new Map(entries);
        const before = [...base];
        const copy = new Map(base);
        const map = new CopyOnWriteMap<number>(base);
        for (const operation of changes) {
          if (operation.kind === "set") {
            copy.set(operation.name, operation.value);
            map.set(operation.name, operation.value);
          } else {
            copy.delete(operation.name);
            map.delete(operation.name);
          }
          expect(map.size).toBe(copy.size);
          for (const key of ["a", "b", "c", "d", "e"] as const) {
            expect(map.get(key)).toBe(copy.get(key));
          }
          expect([...map.values()].sort()).toEqual([...copy.values()].sort());
        }
        expect([...base]).toEqual(before);
      },
    ),
  );
});
