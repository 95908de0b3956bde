import { expect, test } from "vitest";
import { LamportClock, nextLamportTime } from "../../../src/serf/lamport-clock.ts";

test("starts at 1 and advances when it witnesses its own time", () => {
  const clock = new LamportClock();
  expect(clock.time).toBe(1);
  clock.witness(clock.time);
  expect(clock.time).toBe(2);
});

test.for([
  { seen: 0, time: 5 },
  { seen: 4, time: 5 },
  { seen: 5, time: 6 },
  { seen: 9, time: 10 },
  { seen: Number.MAX_SAFE_INTEGER, time: Number.MAX_SAFE_INTEGER },
])("after witnessing $seen, a clock that was at 5 reads $time", ({ seen, time }) => {
  const clock = new LamportClock();
  clock.witness(4);
  clock.witness(seen);
  expect(clock.time).toBe(time);
});

test("saturates at MAX_SAFE_INTEGER", () => {
  const clock = new LamportClock();
  clock.witness(Number.MAX_SAFE_INTEGER);
  clock.witness(clock.time);
  expect(clock.time).toBe(Number.MAX_SAFE_INTEGER);
  expect(nextLamportTime(Number.MAX_SAFE_INTEGER)).toBe(Number.MAX_SAFE_INTEGER);
});
