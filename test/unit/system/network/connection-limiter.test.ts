import { expect, test } from "vitest";
import { ConnectionLimiter } from "../../../../src/system/network/connection-limiter.ts";

/** Creates a limiter with three slots in which lowercase connections can be evicted. */
function createLimiter() {
  const events: string[] = [];
  return {
    told: events,
    places: new ConnectionLimiter<string>({
      limit: 3,
      canEvict: (connection) => connection === connection.toLowerCase(),
      evict: (connection) => events.push(`${connection} goes`),
      onFull: () => events.push("full"),
    }),
  };
}

test("evicts the least recently active evictable connection", () => {
  const { places: limiter, told: events } = createLimiter();
  for (const connection of ["a", "B", "c"]) expect(limiter.admit(connection)).toBe(true);
  limiter.touch("a");
  expect(limiter.admit("D")).toBe(true);
  expect(limiter.admit("E")).toBe(true);
  expect(events).toEqual(["full", "c goes", "a goes"]);
});

test("rejects a new connection at the limit when no connection can be evicted", () => {
  const { places: limiter, told: events } = createLimiter();
  for (const connection of ["A", "B", "C"]) limiter.admit(connection);
  expect(limiter.admit("d")).toBe(false);
  expect(limiter.admit("E")).toBe(false);
  limiter.release("B");
  expect(limiter.admit("E")).toBe(true);
  expect(events).toEqual(["full"]);
});

test("calls onFull again only after usage has dropped to half the limit", () => {
  const { places: limiter, told: events } = createLimiter();
  for (const connection of ["A", "B", "C", "D"]) limiter.admit(connection);
  for (const connection of ["A", "B"]) limiter.release(connection);
  for (const connection of ["A", "B", "D"]) limiter.admit(connection);
  expect(events).toEqual(["full", "full"]);
});
