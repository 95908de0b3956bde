import { describe, expect, test } from "vitest";
import { seconds } from "../../../../src/base/units.ts";
import { defaultNetworkConditions } from "../../../../src/sim/engine/network.ts";
import {
  computeMedianMinMax,
  computePercentiles,
  computeQuantile,
  toPercentileCurve,
} from "../../../../src/sim/engine/scenario/quantiles.ts";
import {
  runScenario,
  type Scenario,
  type ScenarioReport,
} from "../../../../src/sim/engine/scenario/run.ts";
import { summariseRuns } from "../../../../src/sim/engine/scenario/summary.ts";
import { timingProfiles } from "../../../../src/swim/config.ts";

const baseScenario: Scenario = {
  nodes: 12,
  seed: 1,
  start: "cold",
  timing: timingProfiles.lan,
  conditions: defaultNetworkConditions,
  compression: false,
  refusals: true,
  killed: 0,
  hostsLost: 0,
  leaving: 0,
  stalled: 0,
  steady: seconds(10),
  killSpread: 0,
  stallTime: seconds(20),
  watch: undefined,
};

const run = (overrides: Partial<Scenario> = {}): ScenarioReport =>
  runScenario({ ...baseScenario, ...overrides });

test("the same scenario and seed produce the same report, and another seed a different one", () => {
  const faults = { nodes: 7, killed: 1, hostsLost: 1, leaving: 1, stalled: 1 };
  expect(run(faults)).toEqual(run(faults));
  expect(run({ ...faults, seed: 2 })).not.toEqual(run(faults));
});

test("every member detects every kill, host failure and leave", () => {
  const { hostsLost, killed, leaves } = run({ killed: 2, hostsLost: 2, leaving: 2 });
  for (const { all, first, missed } of [killed, hostsLost, leaves]) {
    expect({ first: first.length, all: all.length, missed }).toEqual({
      first: 2,
      all: 2,
      missed: 0,
    });
    for (const [index, at] of first.entries()) expect(all[index]).toBeGreaterThanOrEqual(at ?? -1);
  }
  expect(leaves.curve[100]).toBeLessThan(seconds(3));
  expect(hostsLost.curve[0]).toBeGreaterThan(seconds(3));
});

test("with refusal detection, a killed process is detected much sooner than a host failure", () => {
  const faults = { nodes: 20, killed: 1, hostsLost: 1, start: "settled" as const };
  const [killed = 0] = run(faults).killed.all;
  const [lost = 0] = run(faults).hostsLost.all;
  const [withoutRefusals = 0] = run({ ...faults, refusals: false }).killed.all;
  expect(killed).toBeLessThan(lost / 2);
  expect(withoutRefusals).toBeGreaterThan(2 * killed);
});

test("a lossless network has no false positives and delivers every update", () => {
  const { excusedAlarms, falseAlarms, join, tags, userEvent } = run({ killed: 1, leaving: 2 });
  expect(falseAlarms).toEqual({ members: 0, views: 0, believedFor: [] });
  expect(Object.values(excusedAlarms)).toEqual([0, 0, 0, 0]);
  expect(join?.missed).toBe(0);
  expect({ all: userEvent.audience, missed: userEvent.missed }).toEqual({ all: 8, missed: 0 });
  expect({ all: tags.audience, missed: tags.missed }).toEqual({ all: 8, missed: 0 });
  expect(userEvent.all).toBeLessThan(seconds(2));
});

test("a scenario that starts converged skips the join phase and misses no failure, leave or user event", () => {
  const report = run({ nodes: 30, start: "settled", killed: 2, hostsLost: 1, leaving: 1 });
  expect(report.join).toBeUndefined();
  expect(report.phases[0]).toEqual({ name: "settle", at: 0 });
  expect(report.falseAlarms.members).toBe(0);
  for (const { missed } of [report.killed, report.hostsLost, report.leaves, report.userEvent]) {
    expect(missed).toBe(0);
  }
  expect(report.steady.packets).toBeCloseTo(2, 1);
});

test("does not count a stalled member that is declared failed as a false positive", () => {
  const { excusedAlarms, falseAlarms } = run({ stalled: 3 });
  expect(excusedAlarms).toMatchObject({ stalledMembers: 3 });
  expect(excusedAlarms.stalledViews).toBeGreaterThanOrEqual(3);
  expect(falseAlarms.members).toBe(0);
});

test("steady-state traffic is one ping and one ack per node per second at any cluster size", () => {
  for (const nodes of [6, 24]) {
    const { steady } = run({ nodes });
    expect(steady.packets).toBeCloseTo(2, 1);
    expect(steady.udpBytes).toBeGreaterThan(2 * 28);
    expect(steady.tcpBytes).toBeLessThan(400);
  }
});

test("packet loss increases steady-state traffic", () => {
  const lossless = run();
  const lossy = run({ conditions: { ...defaultNetworkConditions, loss: 0.2 } });
  expect(lossy.steady.packets).toBeGreaterThan(1.2 * lossless.steady.packets);
});

test("records a healthy member declared failed as a false positive until it is refuted", () => {
  const { falseAlarms } = run({ conditions: { ...defaultNetworkConditions, loss: 0.5 }, seed: 3 });
  expect(falseAlarms.members).toBeGreaterThan(0);
  expect(falseAlarms.believedFor).toHaveLength(falseAlarms.views);
  expect(falseAlarms.believedFor.some((time) => time !== undefined)).toBe(true);
});

test("ends the fault phase exactly when the scenario's watch duration has elapsed", () => {
  const { phases, virtualTime } = run({ killed: 3, killSpread: seconds(30), watch: seconds(50) });
  const faults = phases.find(({ name }) => name === "faults");
  expect(virtualTime - (faults?.at ?? 0)).toBeCloseTo(seconds(50));
  const short = run({ killed: 1, watch: seconds(0.5) });
  expect(short.killed).toMatchObject({ first: [undefined], missed: 11 });
});

test("progress increases monotonically and ends at 1", () => {
  const values: number[] = [];
  runScenario(baseScenario, (done) => values.push(done));
  expect(values.length).toBeGreaterThan(100);
  expect(values).toEqual(values.toSorted((a, b) => a - b));
  expect(values.at(-1)).toBe(1);
});

test("summarises several runs by median and range", () => {
  const reports = [1, 2, 3].map((seed) => run({ seed, killed: 1, nodes: 6 })) as [
    ScenarioReport,
    ...ScenarioReport[],
  ];
  const { killed, seeds, userEvent } = summariseRuns(reports);
  expect(seeds).toEqual([1, 2, 3]);
  expect(killed.all.count).toBe(3);
  const times = reports.map((report) => report.userEvent.all ?? 0).toSorted((a, b) => a - b);
  expect(userEvent.all).toEqual({ least: times[0], median: times[1], most: times[2] });
});

describe("quantiles", () => {
  test.for([
    { share: 0, value: 10 },
    { share: 0.1, value: 10 },
    { share: 0.5, value: 50 },
    { share: 0.51, value: 60 },
    { share: 0.99, value: 100 },
    { share: 1, value: 100 },
  ])("the $share quantile of ten values is $value", ({ share, value }) => {
    expect(computeQuantile([10, 20, 30, 40, 50, 60, 70, 80, 90, 100], share)).toBe(value);
  });

  test("sorts missing samples last when computing a quantile", () => {
    expect(computeQuantile([1, 2], 0.5, 4)).toBe(2);
    expect(computeQuantile([1, 2], 0.75, 4)).toBeUndefined();
    expect(computeMedianMinMax([3, undefined, 1])).toEqual({
      least: 1,
      median: 3,
      most: undefined,
    });
    expect(computePercentiles([3, undefined])).toMatchObject({ count: 2, missing: 1, median: 3 });
    expect(toPercentileCurve([5], 2).filter((value) => value !== undefined)).toHaveLength(51);
  });
});
