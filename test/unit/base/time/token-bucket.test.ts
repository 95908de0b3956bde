import { expect, test } from "vitest";
import { TokenBucket } from "../../../../src/base/time/token-bucket.ts";

test("allows a burst up to the bucket's capacity and no more", () => {
  const bucket = new TokenBucket(3, 200, 9);
  for (let attempt = 0; attempt < 3; attempt += 1) expect(bucket.tryConsume(0, 3)).toBe(true);
  expect(bucket.tryConsume(0, 1)).toBe(false);
});

test("refills over time up to the bucket's capacity", () => {
  const bucket = new TokenBucket(3, 200, 9);
  bucket.consume(0, 9);
  expect(bucket.tryConsume(199, 3)).toBe(false);
  expect(bucket.tryConsume(200, 3)).toBe(true);
  expect(bucket.tryConsume(1e6, 10)).toBe(false);
  expect(bucket.tryConsume(1e6, 9)).toBe(true);
});

test("clamps the token count at zero when consume takes more than is available", () => {
  const bucket = new TokenBucket(3, 200, 9);
  bucket.consume(0, 30);
  expect(bucket.tryConsume(200, 3)).toBe(true);
});

test("does not refill when time stands still or goes backwards", () => {
  const bucket = new TokenBucket(3, 200, 9);
  bucket.consume(1_000, 9);
  expect(bucket.tryConsume(500, 1)).toBe(false);
  expect(bucket.tryConsume(1_000, 1)).toBe(false);
});
