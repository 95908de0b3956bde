import { expect, test } from "vitest";
import { PanicThreshold } from "../../../../src/rotation/policy/panic-threshold.ts";
import { edgeConfig, member, PolicyHarness, readyNodes } from "../../../support/lb/policy.ts";

const guard = { ...edgeConfig.guard, window: 1_000 };

test.for([
  { keepShare: 0.5, minServers: 1, servers: 9, counted: 0, value: 5 },
  { keepShare: 0.5, minServers: 1, servers: 4, counted: 12, value: 6 },
  { keepShare: 0.5, minServers: 4, servers: 4, counted: 0, value: 4 },
  { keepShare: 0, minServers: 0, servers: 4, counted: 0, value: 1 },
  { keepShare: 0.07, minServers: 1, servers: 100, counted: 0, value: 7 },
])(
  "is $value for $keepShare of $servers servers ($counted counted, at least $minServers)",
  ({ counted, servers, value, ...changes }) => {
    expect(new PanicThreshold({ ...guard, ...changes }, servers).valueAt(0, counted)).toBe(value);
  },
);

test("follows the largest size within the window", () => {
  const threshold = new PanicThreshold(guard, 10);
  for (const [now, servers] of [
    [0, 20],
    [100, 12],
    [150, 12],
    [200, 4],
  ] as const)
    threshold.observe(now, servers);
  const times = [200, 1_099, 1_100, 1_200];
  expect(times.map((now) => threshold.valueAt(now))).toEqual([10, 10, 6, 2]);
  expect(times.map((now) => threshold.nextChange(now))).toEqual([1_100, 1_100, 1_200, undefined]);
});

test("drops at once for graceful departures and for a reset", () => {
  const threshold = new PanicThreshold(guard, 20);
  for (let count = 0; count < 4; count += 1) threshold.recordDeparture();
  threshold.observe(0, 16);
  expect([threshold.valueAt(0), threshold.nextChange(0)]).toEqual([8, undefined]);
  threshold.observe(0, 10);
  threshold.reset(6);
  expect(threshold.valueAt(0)).toBe(3);
});

test("does not drop when members leave that were never in rotation", () => {
  const members = (alive: number, others: "failed" | "left") =>
    Array.from({ length: 12 }, (_, index) => {
      const status = index < alive ? "alive" : index < 8 ? "failed" : others;
      return member(`web${index + 1}`, { status });
    });
  const harness = new PolicyHarness(edgeConfig, members(8, "failed"));
  expect(readyNodes(harness.setMembers(members(4, "failed")))).toHaveLength(4);
  harness.setMembers(members(4, "left"));
  expect(readyNodes(harness.setMembers(members(3, "left")))).toContain("web4");
});
