import * as fc from "fast-check";
import { expect, test } from "vitest";
import { computeSrvWeights } from "../../../src/dns/srv-weights.ts";

test.for([
  { weights: [100, 100], expected: [1] },
  { weights: [100, 99], expected: [1, 1] },
  { weights: [100, 50], expected: [512, 256] },
  { weights: [100, 90], expected: [2_560, 2_304] },
  { weights: [100, 33], expected: [768, 256] },
  { weights: [100, 1], expected: [24_576, 256] },
])("maps the weights $weights to $expected", ({ expected, weights }) => {
  expect([...computeSrvWeights(weights).values()]).toEqual(expected);
});

test("preserves any ratio within 5% for both nginx and HAProxy", async () => {
  const anyWeights = fc.array(fc.integer({ min: 1, max: 256 }), { minLength: 1, maxLength: 8 });
  await fc.assert(
    fc.property(anyWeights, (weights) => {
      const mapped = computeSrvWeights(weights);
      const largest = Math.max(...weights);
      const top = mapped.get(largest) as number;
      expect(top).toBeLessThanOrEqual(65_535);
      for (const [weight, srv] of mapped) {
        for (const ratio of [srv / top, Math.ceil(srv / 256) / Math.ceil(top / 256)]) {
          expect(Math.abs(ratio / (weight / largest) - 1)).toBeLessThan(0.0501);
        }
      }
    }),
  );
});
