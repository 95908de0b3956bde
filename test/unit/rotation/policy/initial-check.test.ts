import { expect, test } from "vitest";
import { InitialCheck } from "../../../../src/rotation/policy/initial-check.ts";
import { createPoolContext, makeEndpoint } from "../../../support/lb/pool-context.ts";

const endpoint = makeEndpoint("web1");

test.for([
  { result: "unknown", now: 1_499, isPending: true, deadlines: [1_500] },
  { result: "unknown", now: 1_500, isPending: false, deadlines: [1_500] },
  { result: "no", now: 9_000, isPending: true, deadlines: [] },
  { result: "yes", now: 101, isPending: false, deadlines: [] },
] as const)(
  "is pending: $isPending, for the result $result at $now ms",
  ({ deadlines, isPending, now, result }) => {
    const check = new InitialCheck(false, false);
    check.isPending(createPoolContext({ now: 100 }), endpoint);
    const ctx = createPoolContext({ now }, result);
    expect(check.isPending(ctx, endpoint)).toBe(isPending);
    expect([check.hasPassed, ctx.deadlines]).toEqual([result === "yes", deadlines]);
  },
);

test.for([
  { result: "unknown", now: 299, isListed: false, isInFlight: true },
  { result: "unknown", now: 300, isListed: false, isInFlight: false },
  { result: "unknown", now: 299, isListed: true, isInFlight: false },
  { result: "no", now: 299, isListed: false, isInFlight: false },
] as const)(
  "is in flight: $isInFlight, for the result $result at $now ms (listed: $isListed)",
  ({ isInFlight, isListed, now, result }) => {
    const check = new InitialCheck(false, isListed);
    check.isPending(createPoolContext({ now: 100 }), endpoint);
    const ctx = createPoolContext({ now }, result);
    expect(check.isInFlight(ctx, endpoint)).toBe(isInFlight);
    expect(ctx.deadlines).toEqual(isInFlight ? [300] : []);
  },
);

test("starts its timeout again after a restart", () => {
  const check = new InitialCheck(false, false);
  check.isPending(createPoolContext(), endpoint);
  check.restart(true);
  expect(check.isInFlight(createPoolContext(), endpoint)).toBe(false);
  expect(check.isPending(createPoolContext({ now: 9_000 }), endpoint)).toBe(true);
});
