import { expect, test } from "vitest";
import { Places } from "../../src/base/places.js";

/** Creates a limiter with three slots in which lowercase connections can be evicted. */
function places() {
  const told: string[] = [];
  return {
    told,
    places: new Places<string>({
      limit: 3,
      mayGo: (guest) => guest === guest.toLowerCase(),
      end: (guest) => told.push(`${guest} goes`),
      full: () => told.push("full"),
    }),
  };
}

test("evicts the least recently active evictable connection", () => {
  const { places: table, told } = places();
  for (const guest of ["a", "B", "c"]) expect(table.take(guest)).toBe(true);
  table.hear("a");
  expect(table.take("D")).toBe(true);
  expect(table.take("E")).toBe(true);
  expect(told).toEqual(["full", "c goes", "a goes"]);
});

test("rejects new connections while full if none can be evicted", () => {
  const { places: table, told } = places();
  for (const guest of ["A", "B", "C"]) table.take(guest);
  expect(table.take("d")).toBe(false);
  expect(table.take("E")).toBe(false);
  table.leave("B");
  expect(table.take("E")).toBe(true);
  expect(told).toEqual(["full"]);
});

test("calls onFull again only after usage has dropped to half the limit", () => {
  const { places: table, told } = places();
  for (const guest of ["A", "B", "C", "D"]) table.take(guest);
  for (const guest of ["A", "B"]) table.leave(guest);
  for (const guest of ["A", "B", "D"]) table.take(guest);
  expect(told).toEqual(["full", "full"]);
});
