import { expect, test } from "vitest";
import { minutes } from "../../../../../src/base/units.ts";
import { NameConflictRateLimiter } from "../../../../../src/swim/extensions/address-change/address-change-verifier.ts";
import { address } from "../../../../support/cluster/swim-host.ts";
import { createSwimPeer } from "../../../../support/members.ts";

const claimed = address("10.9.9.9:7946");

test.for([
  { later: 0, news: false },
  { later: minutes(1) - 1, news: false },
  { later: minutes(1), news: true },
])(
  "tryAcquire returns $news when the same name conflict recurs after $later ms",
  ({ later, news }) => {
    const limiter = new NameConflictRateLimiter();
    expect(limiter.tryAcquire(5, createSwimPeer("x"), claimed)).toBe(true);
    expect(limiter.tryAcquire(5 + later, createSwimPeer("x"), claimed)).toBe(news);
  },
);

test("treats a different address or name as a separate conflict", () => {
  const limiter = new NameConflictRateLimiter();
  expect(limiter.tryAcquire(0, createSwimPeer("x"), claimed)).toBe(true);
  expect(limiter.tryAcquire(0, createSwimPeer("x"), address("10.9.9.8:7946"))).toBe(true);
  expect(limiter.tryAcquire(0, createSwimPeer("y"), claimed)).toBe(true);
});

test("reports at most 256 conflicts per minute", () => {
  const limiter = new NameConflictRateLimiter();
  const countReported = (now: number): number => {
    const pairs = Array.from({ length: 300 }, (_, port) => address(`10.9.9.9:${port + 1}`));
    return pairs.filter((pair) => limiter.tryAcquire(now, createSwimPeer("x"), pair)).length;
  };
  expect([0, minutes(1) - 1, minutes(1)].map(countReported)).toEqual([256, 0, 256]);
});
