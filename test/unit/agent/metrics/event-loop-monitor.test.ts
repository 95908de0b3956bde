import { expect, test } from "vitest";
import { EventLoopMonitor } from "../../../../src/agent/metrics/event-loop-monitor.ts";

interface Tick {
  /** How late the next timer fires. */
  readonly late: number;
  /** CPU time used before the timer fires. */
  readonly work?: number;
  /** How far the wall clock jumps relative to the monotonic clock. */
  readonly jump?: number;
}

/** Creates a monitor with fake clocks and a timer that the test fires. */
function createMonitor(interval = 200) {
  let at = 0;
  let wall = 1e12;
  let cpuTime = 0;
  const stalls: { how: string; took: number }[] = [];
  const monitor = new EventLoopMonitor(
    500,
    (stall) => stalls.push(stall),
    () => ({ at, wall, cpuTime }),
  );
  const tick = ({ late, work = 0, jump = 0 }: Tick): void => {
    at += interval + late;
    wall += interval + late + jump;
    cpuTime += work;
    monitor.recordTimer(at, late);
  };
  let postponedFor = 0;
  /** Postpones the timer after a turn of the event loop that has taken `late`. */
  const postpone = ({ late, work = 0 }: Tick) => {
    at += late;
    wall += late;
    cpuTime += work;
    postponedFor += late;
    return monitor.recordPostponedTimer(postponedFor);
  };
  return { monitor, postpone, stalls, tick };
}

test.for<{ what: string; span: Tick; told: object[] }>([
  { what: "a slightly late timer", span: { late: 250, work: 450 }, told: [] },
  {
    what: "a long synchronous task",
    span: { late: 400, work: 390 },
    told: [{ how: "busy", took: 400 }],
  },
  {
    what: "a paused process",
    span: { late: 9_000, work: 20 },
    told: [{ how: "paused", took: 9_000 }],
  },
  {
    what: "a suspended host",
    span: { late: 1, jump: 60_000 },
    told: [{ how: "clock", took: 60_000 }],
  },
  {
    what: "a backward clock jump",
    span: { late: 1, jump: -5_000 },
    told: [{ how: "clock", took: 5_000 }],
  },
  { what: "a small clock adjustment", span: { late: 1, jump: 400 }, told: [] },
])("the event loop monitor reports the stalls $told after $what", ({ span, told }) => {
  const { tick, stalls } = createMonitor();
  tick({ late: 0 });
  tick(span);
  tick({ late: 1 });
  expect(stalls).toEqual(told);
});

test("after reporting a stall, reports only longer ones for the next 10 s", () => {
  const { tick, stalls } = createMonitor();
  for (const late of [500, 400, 500, 600, 300]) tick({ late });
  expect(stalls.map(({ took }) => took)).toEqual([500, 600]);
  for (let time = 0; time < 10_000; time += 200) tick({ late: 0 });
  tick({ late: 300 });
  expect(stalls.map(({ took }) => took)).toEqual([500, 600, 300]);
});

test("computes delay percentiles over the last minute", () => {
  const { tick, monitor } = createMonitor();
  expect(monitor.delays()).toEqual({ p50: 0, p99: 0, max: 0 });
  tick({ late: 250 });
  for (let count = 1; count < 290; count += 1) tick({ late: count < 4 ? 90 : 1.04 });
  expect(monitor.delays()).toEqual({ p50: 1, p99: 90, max: 250 });
  for (let count = 0; count < 300; count += 1) tick({ late: 2 });
  expect(monitor.delays()).toEqual({ p50: 2, p99: 2, max: 2 });
});

test("skips timers that follow each other closely, unless they show a stall", () => {
  const { tick, monitor, stalls } = createMonitor(3);
  tick({ late: 20 });
  expect(monitor.delays().max).toBe(0);
  tick({ late: 300 });
  expect(stalls).toEqual([{ how: "paused", took: 300 }]);
});

test("returns a stall whose report is suppressed", () => {
  const { monitor, stalls, tick } = createMonitor();
  tick({ late: 9_000 });
  expect(monitor.recordTimer(11_000, 1_500)).toEqual({ how: "paused", took: 1_500 });
  expect(stalls).toHaveLength(1);
});

test("returns each turn's own stall while the timer is postponed, and reports none", () => {
  const { postpone, stalls } = createMonitor();
  const turns = [{ late: 12_000 }, { late: 20 }, { late: 2_000, work: 1_900 }, { late: 3_000 }];
  expect(turns.map(postpone)).toEqual([
    { how: "paused", took: 12_000 },
    undefined,
    { how: "busy", took: 2_000 },
    { how: "paused", took: 3_000 },
  ]);
  expect(stalls).toEqual([]);
});

test("reports the whole delay of a postponed timer, and measures the next one from zero", () => {
  const { monitor, postpone, stalls } = createMonitor();
  postpone({ late: 2_000 });
  postpone({ late: 3_000 });
  monitor.recordTimer(5_000, 5_000);
  expect(stalls).toEqual([{ how: "paused", took: 5_000 }]);
  expect(monitor.recordPostponedTimer(1_000)).toEqual({ how: "paused", took: 1_000 });
});
