import { expect, test } from "vitest";
import type { Metric } from "../../../docker/autoscale/controller/config.ts";
import { type PoolState, Scaler } from "../../../docker/autoscale/controller/scaler.ts";

const options = {
  thresholds: new Map([
    ["requests_in_flight", { grow: 10, shrink: 5 }],
    ["cpu_percent", { grow: 80, shrink: 40 }],
  ] as const),
  growCooldown: 5_000,
  shrinkCooldown: 60_000,
};
const size = { minimum: 2, maximum: 8 };

/** Returns a `decide` function for a pool whose servers become ready instantly. */
function createDecider(running: number, overrides: Partial<typeof options> = {}) {
  const scaler = new Scaler({ ...options, ...overrides }, running, 0);
  return (
    seconds: number,
    inFlight: number | undefined,
    stateOverrides: Partial<PoolState> = {},
  ) => {
    const load = new Map<Metric, number>([["cpu_percent", 0]]);
    if (inFlight !== undefined) load.set("requests_in_flight", inFlight);
    const now = 1_000 * seconds;
    return scaler.decide({ now, size, ready: scaler.target, starting: 0, load, ...stateOverrides });
  };
}

test.for([
  { inFlight: 20, target: 2 },
  { inFlight: 21, target: 3 },
  { inFlight: 38, target: 4 },
  // The pool at most doubles, because a backlog overstates the real load.
  { inFlight: 70, target: 4 },
])(
  "with two servers and $inFlight requests in flight, sets the target size to $target",
  ({ inFlight, target }) => {
    expect(createDecider(2)(10, inFlight).target).toBe(target);
  },
);

test("scales up when any single metric exceeds its threshold", () => {
  const load = new Map<Metric, number>([
    ["requests_in_flight", 0],
    ["cpu_percent", 250],
  ]);
  expect(createDecider(2)(10, 0, { load })).toEqual({
    target: 4,
    change: "grow",
    reason: "a load of 250 cpu percent needs 4 servers at 80 each",
  });
});

test("does not scale up while servers are starting or missing, or during the cooldown", () => {
  const decide = createDecider(2);
  expect(decide(10, 40).target).toBe(4);
  expect(decide(11, 80, { ready: 2, starting: 2 })).toMatchObject({ target: 4, change: "none" });
  expect(decide(12, 80, { ready: 3 }).reason).toMatch(/3 of 4 ready$/);
  expect(decide(13, 80).reason).toBe(
    "a load of 80 requests in flight needs 8 servers at 10 each; cooling down for 2 s",
  );
  expect(decide(15, 80).target).toBe(8);
  expect(decide(30, 200).reason).toMatch(/but the pool is at its maximum size$/);
});

test("scales down by one after the load has been low for the whole cooldown", () => {
  const decide = createDecider(4);
  expect(decide(100, 10).reason).toBe("load is low; removing one server in 60 s");
  expect(decide(159, 10).target).toBe(4);
  expect(decide(160, 10)).toEqual({
    target: 3,
    change: "shrink",
    reason: "3 servers can handle the load (0 cpu percent, 10 requests in flight)",
  });
  // The next step needs another full cooldown, judged by the load on one server fewer.
  expect(decide(220, 10).reason).toBe("load is within the thresholds");
  expect(decide(221, 9).target).toBe(3);
  expect(decide(281, 9).target).toBe(2);
  expect(decide(400, 0).reason).toBe("load is low, but the pool is at its minimum size");
});

test("restarts the scale-down cooldown after a load spike", () => {
  const decide = createDecider(4);
  decide(100, 10);
  expect(decide(150, 16).reason).toBe("load is within the thresholds");
  decide(151, 10);
  expect(decide(210, 10).target).toBe(4);
  expect(decide(211, 10).target).toBe(3);
});

test("a missing metric prevents scaling down but not scaling up", () => {
  const decide = createDecider(4);
  for (const second of [100, 200, 300]) {
    expect(decide(second, undefined)).toEqual({
      target: 4,
      change: "none",
      reason: "requests in flight cannot be measured; keeping the current size",
    });
  }
  const load = new Map<Metric, number>([["cpu_percent", 400]]);
  expect(decide(301, undefined, { load }).target).toBe(5);
});

test("does not scale down while a server is not ready", () => {
  const decide = createDecider(4);
  decide(100, 0);
  expect(decide(200, 0, { ready: 3, starting: 1 }).target).toBe(4);
});

test("enforces the size bounds immediately, including when they change", () => {
  const decide = createDecider(0);
  expect(decide(0, undefined)).toMatchObject({
    target: 2,
    reason: "the minimum size is 2 servers",
  });
  expect(decide(1, 0, { size: { minimum: 4, maximum: 8 } }).target).toBe(4);
  expect(decide(2, 35, { size: { minimum: 1, maximum: 3 } })).toMatchObject({
    target: 3,
    change: "shrink",
    reason: "the maximum size is 3 servers",
  });
});

test("stays within bounds and does not flap over a day of varying load", () => {
  const decide = createDecider(2);
  let changes = 0;
  const violations: string[] = [];
  for (let second = 0; second < 86_400; second += 5) {
    const load = 30 + 28 * Math.sin(second / 7_000) + 2 * Math.sin(second);
    const { target, change } = decide(second, load);
    if (change !== "none") changes += 1;
    const isShort = second > 60 && load / target > 10.5;
    if (isShort || target < size.minimum || target > size.maximum)
      violations.push(`${second}: ${target}`);
  }
  expect(violations).toEqual([]);
  // Allows for two dozen load ramps of a few steps each.
  expect(changes).toBeLessThan(150);
});
