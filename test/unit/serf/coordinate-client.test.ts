import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { estimateRttNanos } from "../../../src/base/cluster/coordinate-distance.ts";
import { SeededRandom } from "../../../src/base/random.ts";
import {
  type Coordinate,
  CoordinateClient,
  createInitialCoordinate,
  isValidCoordinate,
} from "../../../src/serf/coordinate.ts";

interface RecordedCoordinate {
  readonly Vec: number[];
  readonly Error: number;
  readonly Adjustment: number;
  readonly Height: number;
}

const recording = JSON.parse(
  readFileSync(new URL("../../fixtures/vectors/coordinates.json", import.meta.url), "utf8"),
) as {
  start: RecordedCoordinate;
  steps: {
    node: string;
    rtt_ns: number;
    other: RecordedCoordinate;
    after: RecordedCoordinate;
    distance_ns_after: number;
  }[];
};

function fromRecorded(recorded: RecordedCoordinate): Coordinate {
  return {
    vec: recorded.Vec,
    error: recorded.Error,
    adjustment: recorded.Adjustment,
    height: recorded.Height,
  };
}

test("reproduces the coordinates of a stock Serf client bit for bit", () => {
  const client = new CoordinateClient("self", new SeededRandom(1), fromRecorded(recording.start));
  for (const step of recording.steps) {
    client.update(step.node, fromRecorded(step.other), step.rtt_ns / 1e6);
    expect(client.coordinate).toEqual(fromRecorded(step.after));
    expect(estimateRttNanos(client.coordinate, fromRecorded(step.other))).toBe(
      step.distance_ns_after,
    );
  }
});

function remoteCoordinate(overrides: Partial<Coordinate> = {}): Coordinate {
  return { ...createInitialCoordinate(), vec: [0.01, 0, 0, 0, 0, 0, 0, 0], ...overrides };
}

/** Returns a client that has already processed ten RTT samples. */
function warmedUpClient(): CoordinateClient {
  const client = new CoordinateClient("self", new SeededRandom(1));
  for (let round = 0; round < 10; round += 1) client.update("a", remoteCoordinate(), 12);
  return client;
}

describe("invalid observations", () => {
  const withComponent = (component: number): number[] => [0, 0, component, 0, 0, 0, 0, 0];

  test.for<{ what: string; other: Coordinate }>([
    { what: "no dimensions", other: remoteCoordinate({ vec: [] }) },
    { what: "too few dimensions", other: remoteCoordinate({ vec: [0, 0, 0, 0, 0, 0, 0] }) },
    { what: "too many dimensions", other: remoteCoordinate({ vec: [0, 0, 0, 0, 0, 0, 0, 0, 0] }) },
    { what: "NaN in the vector", other: remoteCoordinate({ vec: withComponent(Number.NaN) }) },
    {
      what: "infinity in the vector",
      other: remoteCoordinate({ vec: withComponent(Number.NEGATIVE_INFINITY) }),
    },
    { what: "an out-of-range distance", other: remoteCoordinate({ vec: withComponent(1e9) }) },
    { what: "a NaN height", other: remoteCoordinate({ height: Number.NaN }) },
    { what: "a negative height", other: remoteCoordinate({ height: -1 }) },
    { what: "a NaN error", other: remoteCoordinate({ error: Number.NaN }) },
    { what: "a negative error", other: remoteCoordinate({ error: -1 }) },
    { what: "an infinite error", other: remoteCoordinate({ error: Number.POSITIVE_INFINITY }) },
    { what: "a NaN adjustment", other: remoteCoordinate({ adjustment: Number.NaN }) },
    { what: "an out-of-range adjustment", other: remoteCoordinate({ adjustment: -1e9 }) },
  ])("rejects a coordinate with $what", ({ other }) => {
    const client = warmedUpClient();
    const before = client.coordinate;
    client.update("a", other, 12);
    expect(client.coordinate).toBe(before);
    expect(client.getCoordinate("a")).toEqual(remoteCoordinate());
    expect(client.counters).toEqual({ rejected: 1, zeroRtt: 0, resets: 0 });
  });

  test.for([-1, 10_001, Number.NaN, Number.POSITIVE_INFINITY])("rejects an RTT of %d ms", (rtt) => {
    const client = warmedUpClient();
    const before = client.coordinate;
    client.update("a", remoteCoordinate(), rtt);
    expect(client.coordinate).toBe(before);
    expect(client.counters.rejected).toBe(1);
  });
});

test("accepts an RTT of zero and increments the zero-RTT counter", () => {
  const client = warmedUpClient();
  const before = client.coordinate;
  client.update("a", remoteCoordinate(), 0);
  expect(client.coordinate).not.toEqual(before);
  expect(client.counters).toEqual({ rejected: 0, zeroRtt: 1, resets: 0 });
});

test("pushes coincident coordinates apart in a random direction", () => {
  const client = new CoordinateClient("self", new SeededRandom(1));
  client.update("a", createInitialCoordinate(), 10);
  expect(Math.hypot(...client.coordinate.vec)).toBeGreaterThan(0);
});

test("does not share the initial coordinate between clients", () => {
  const first = new CoordinateClient("one", new SeededRandom(1));
  (first.coordinate.vec as number[]).fill(5);
  const second = new CoordinateClient("other", new SeededRandom(1));
  expect(second.coordinate.vec).toEqual([0, 0, 0, 0, 0, 0, 0, 0]);
});

test("keeps the local coordinate valid for arbitrary peer input", async () => {
  const updateOf = (component: fc.Arbitrary<number>, rtt: fc.Arbitrary<number>, spread: number) =>
    fc.record({
      vec: fc.array(component, { minLength: 8 - spread, maxLength: 8 + spread }),
      error: component,
      adjustment: component,
      height: component,
      rtt,
    });
  // Nearly all arbitrary updates are rejected, and nearly all arbitrary doubles are close to zero.
  const plausible = fc.integer({ min: 0, max: 1_000 }).map((value) => value / 1_000);
  const update = fc.oneof(
    updateOf(fc.double(), fc.double(), 1),
    updateOf(fc.oneof(plausible, fc.double({ min: 0, max: 12, noNaN: true })), fc.nat(10_000), 0),
    updateOf(plausible, fc.double({ min: 0, max: 10_000 }), 0),
  );
  let accepted = 0;
  await fc.assert(
    fc.property(fc.array(update, { maxLength: 50, size: "max" }), (updates) => {
      const client = new CoordinateClient("self", new SeededRandom(1));
      for (const { rtt, ...other } of updates) {
        client.update("a", other, rtt);
        expect(isValidCoordinate(client.coordinate)).toBe(true);
      }
      accepted += updates.length - client.counters.rejected;
    }),
  );
  expect(accepted).toBeGreaterThan(500);
});

test("estimates the RTT between two members from their latest coordinates", () => {
  const client = new CoordinateClient("self", new SeededRandom(1));
  expect(client.getCoordinate("self")).toEqual(createInitialCoordinate());
  client.update("a", remoteCoordinate({ vec: [0.01, 0, 0, 0, 0, 0, 0, 0] }), 10);
  client.update("b", remoteCoordinate({ vec: [0.04, 0, 0, 0, 0, 0, 0, 0] }), 40);
  expect(client.rtt("a", "b")).toBeCloseTo(30.02, 5);
  expect(client.getCoordinate("self")).toEqual(client.coordinate);
  expect(client.rtt("a", "unknown")).toBeUndefined();
  client.forgetNode("a");
  expect(client.rtt("a", "b")).toBeUndefined();
});

test.for([
  { vec: new Array(8).fill(-10) },
  { adjustment: 10 },
  { height: 0 },
  { height: 10 },
  { error: 0 },
])("accepts a coordinate with the limit value %j", (changes) => {
  expect(isValidCoordinate({ ...createInitialCoordinate(), ...changes })).toBe(true);
});

test("resets its coordinate when an update pushes it out of range", () => {
  const start = { ...createInitialCoordinate(), vec: [10, 0, 0, 0, 0, 0, 0, 0] };
  const client = new CoordinateClient("self", new SeededRandom(1), start);
  client.update("a", { ...start, vec: [9, 0, 0, 0, 0, 0, 0, 0] }, 10_000);
  expect([client.coordinate, client.counters.resets]).toEqual([createInitialCoordinate(), 1]);
});

test("uses the median of a member's last three RTTs, so one outlier has no effect", () => {
  const coordinateAfter = (...rtts: number[]): Coordinate => {
    const client = warmedUpClient();
    for (const rtt of rtts) client.update("a", remoteCoordinate(), rtt);
    return client.coordinate;
  };
  const steady = coordinateAfter(12, 12);
  expect(coordinateAfter(500, 12)).toEqual(steady);
  expect(coordinateAfter(500, 500)).not.toEqual(steady);
});
