import { expect, test } from "vitest";
import { computeSuspicionTimeout, Suspicion } from "../../../src/swim/suspicion.ts";

test.for([
  { confirmations: 0, timeout: 30_000 },
  { confirmations: 1, timeout: 16_000 },
  { confirmations: 3, timeout: 2_000 },
])(
  "returns a timeout of $timeout ms after $confirmations confirmations",
  ({ confirmations, timeout }) => {
    expect(computeSuspicionTimeout(confirmations, { min: 2_000, max: 30_000, expected: 3 })).toBe(
      timeout,
    );
  },
);

test("uses the minimum timeout if no confirmations are expected", () => {
  expect(computeSuspicionTimeout(0, { min: 4_000, max: 24_000, expected: 0 })).toBe(4_000);
});

test("counts each new accuser once, up to the expected number of confirmations", () => {
  const suspicion = new Suspicion(1_000, "a", { min: 4_000, max: 24_000, expected: 2 });
  expect(suspicion.deadline).toBe(25_000);
  expect(suspicion.confirm("a")).toBe(false);
  expect(suspicion.confirm("b")).toBe(true);
  expect(suspicion.deadline).toBe(12_381);
  expect(suspicion.confirm("b")).toBe(false);
  expect(suspicion.degraded).toBe(true);
  expect(suspicion.confirm("c")).toBe(true);
  expect(suspicion.deadline).toBe(5_000);
  expect(suspicion.degraded).toBe(false);
  expect(suspicion.confirm("d")).toBe(false);
  expect(suspicion.confirmations).toBe(2);
});

test("reaches the minimum timeout after one confirmation if one is expected", () => {
  const bounds = { min: 4_000, max: 24_000, expected: 1 };
  expect([0, 1].map((count) => computeSuspicionTimeout(count, bounds))).toEqual([24_000, 4_000]);
});

test("postpones the deadline only the first time", () => {
  const suspicion = new Suspicion(1_000, "a", { min: 4_000, max: 4_000, expected: 0 });
  suspicion.postponeOnce(7_000);
  expect(suspicion.deadline).toBe(7_000);
  suspicion.postponeOnce(9_000);
  expect(suspicion.deadline).toBe(7_000);
});

test("records at most 16 accusers", () => {
  const suspicion = new Suspicion(0, "a", { min: 4_000, max: 24_000, expected: 2 });
  for (let index = 0; index < 20; index += 1) suspicion.confirm(`m${index}`);
  expect(suspicion.totalConfirmations).toBe(15);
  expect(suspicion.whileIsolated).toBe(false);
});
