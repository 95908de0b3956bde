import { expect, test } from "vitest";
import { Allowance } from "../../src/swim/gossiper.js";

test("allows a burst up to the bucket's capacity and no more", () => {
  const allowance = new Allowance(3, 200, 9);
  for (let turn = 0; turn < 3; turn += 1) expect(allowance.take(0, 3)).toBe(true);
  expect(allowance.take(0, 1)).toBe(false);
});

test("refills over time up to the bucket's capacity", () => {
  const allowance = new Allowance(3, 200, 9);
  allowance.spend(0, 9);
  expect(allowance.take(199, 3)).toBe(false);
  expect(allowance.take(200, 3)).toBe(true);
  expect(allowance.take(1e6, 10)).toBe(false);
  expect(allowance.take(1e6, 9)).toBe(true);
});

test("never lets an unconditional consume take the balance below zero", () => {
  const allowance = new Allowance(3, 200, 9);
  allowance.spend(0, 30);
  expect(allowance.take(200, 3)).toBe(true);
});

test("does not refill when time stands still or goes backwards", () => {
  const allowance = new Allowance(3, 200, 9);
  allowance.spend(1_000, 9);
  expect(allowance.take(500, 1)).toBe(false);
  expect(allowance.take(1_000, 1)).toBe(false);
});
