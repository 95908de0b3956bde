import { expect, test } from "vitest";
import { TokenBucket } from "../../src/swim/gossiper.js";

test("allows a burst up to the bucket's capacity and no more", () => {
  const allowance = new TokenBucket(3, 200, 9);
  for (let turn = 0; turn < 3; turn += 1) expect(allowance.tryConsume(0, 3)).toBe(true);
  expect(allowance.tryConsume(0, 1)).toBe(false);
});

test("refills over time up to the bucket's capacity", () => {
  const allowance = new TokenBucket(3, 200, 9);
  allowance.consume(0, 9);
  expect(allowance.tryConsume(199, 3)).toBe(false);
  expect(allowance.tryConsume(200, 3)).toBe(true);
  expect(allowance.tryConsume(1e6, 10)).toBe(false);
  expect(allowance.tryConsume(1e6, 9)).toBe(true);
});

test("never lets an unconditional consume take the balance below zero", () => {
  const allowance = new TokenBucket(3, 200, 9);
  allowance.consume(0, 30);
  expect(allowance.tryConsume(200, 3)).toBe(true);
});

test("does not refill when time stands still or goes backwards", () => {
  const allowance = new TokenBucket(3, 200, 9);
  allowance.consume(1_000, 9);
  expect(allowance.tryConsume(500, 1)).toBe(false);
  expect(allowance.tryConsume(1_000, 1)).toBe(false);
});
