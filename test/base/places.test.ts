import { expect, test } from "vitest";
import { ConnectionLimiter } from "../../src/base/places.js";

/** Creates a limiter with three slots in which lowercase connections can be evicted. */
function places() {
  const told: string[] = [];
  return {
    told,
    places: new ConnectionLimiter<string>({
      limit: 3,
      canEvict: (guest) => guest === guest.toLowerCase(),
      evict: (guest) => told.push(`${guest} goes`),
      onFull: () => told.push("full"),
    }),
  };
}

test("evicts the least recently active evictable connection", () => {
  const { places: table, told } = places();
  for (const guest of ["a", "B", "c"]) expect(table.admit(guest)).toBe(true);
  table.touch("a");
  expect(table.admit("D")).toBe(true);
  expect(table.admit("E")).toBe(true);
  expect(told).toEqual(["full", "c goes", "a goes"]);
});

test("rejects new connections while full if none can be evicted", () => {
  const { places: table, told } = places();
  for (const guest of ["A", "B", "C"]) table.admit(guest);
  expect(table.admit("d")).toBe(false);
  expect(table.admit("E")).toBe(false);
  table.release("B");
  expect(table.admit("E")).toBe(true);
  expect(told).toEqual(["full"]);
});

test("calls onFull again only after usage has dropped to half the limit", () => {
  const { places: table, told } = places();
  for (const guest of ["A", "B", "C", "D"]) table.admit(guest);
  for (const guest of ["A", "B"]) table.release(guest);
  for (const guest of ["A", "B", "D"]) table.admit(guest);
  expect(told).toEqual(["full", "full"]);
});
