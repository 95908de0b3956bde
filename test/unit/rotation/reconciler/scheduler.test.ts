import { describe, expect, test } from "vitest";
import { noDeadline, Scheduler } from "../../../../src/rotation/reconciler/scheduler.ts";
import { VirtualHost } from "../../../support/lb/virtual-host.ts";

function createScheduler() {
  const host = new VirtualHost();
  const start = host.now();
  const scheduler = new Scheduler(host);
  const calls: string[] = [];
  const record = (name: string) => (): void => void calls.push(`${name} ${host.now() - start}`);
  return { calls, host, record, scheduler, start };
}

test("runs timers before jobs, and jobs in the order in which they were added", async () => {
  const { calls, host, record, scheduler, start } = createScheduler();
  for (const [name, delay] of Object.entries({ late: 30, first: 10, second: 10 })) {
    let due = start + delay;
    const run = (): void => {
      due = noDeadline;
      record(name)();
    };
    scheduler.add({ due: () => due, run });
  }
  scheduler.at(start + 10, record("timer"));
  scheduler.at(start - 5, record("overdue"));
  await host.advance(100);
  expect(calls).toEqual(["overdue 0", "timer 10", "first 10", "second 10", "late 30"]);
});

test("leaves no timer behind after stop, and sets no new one", () => {
  const { host, record, scheduler, start } = createScheduler();
  scheduler.at(start + 10, record("before"));
  scheduler.stop();
  expect(host.nextTimerAt).toBe(noDeadline);
  scheduler.at(start + 10, record("after"));
  expect(host.nextTimerAt).toBe(noDeadline);
});

describe("waitUntil", () => {
  test.for([
    { trueAfter: 0, resolvedAfter: 0 },
    { trueAfter: 20, resolvedAfter: 20 },
    { trueAfter: 80, resolvedAfter: 50 },
  ])(
    "with a deadline of 50 ms resolves after $resolvedAfter ms if the condition holds after $trueAfter ms",
    async ({ resolvedAfter, trueAfter }) => {
      const { calls, host, record, scheduler, start } = createScheduler();
      scheduler.at(start + trueAfter, () => {});
      void scheduler
        .waitUntil(start + 50, () => host.now() >= start + trueAfter)
        .then(record("ok"));
      await host.advance(100);
      expect(calls).toEqual([`ok ${resolvedAfter}`]);
    },
  );
});

test("does not restart an overdue timer for each input", () => {
  let now = 0;
  const delays: number[] = [];
  const after = (delay: number) => {
    delays.push(delay);
    return () => {};
  };
  const scheduler = new Scheduler({ now: () => now, after });
  scheduler.at(10, () => {});
  for (now = 11; now < 15; now += 1) scheduler.reschedule();
  expect(delays).toEqual([10]);
});

test.for([
  { late: 0, takes: 10, turns: ["a b", "a b", "a b"] },
  { late: 0, takes: 200, turns: ["a", "b", "a"] },
  { late: 200, takes: 10, turns: ["", "a b", "a b"] },
])(
  "runs jobs of $takes ms in the turns $turns if its timer is $late ms late",
  ({ late, takes, turns }) => {
    const callbacks = new Set<() => void>();
    const ran: string[] = [];
    let now = 0;
    const scheduler = new Scheduler({
      now: () => now,
      after: (_delay, run) => {
        callbacks.add(run);
        return () => callbacks.delete(run);
      },
    });
    for (const name of ["a", "b"]) {
      const run = () => {
        ran.push(name);
        now += takes;
      };
      scheduler.add({ due: () => 0, run });
    }
    scheduler.reschedule();
    now += late;
    for (const expected of turns) {
      const [next] = callbacks;
      callbacks.delete(next);
      next();
      expect(ran.splice(0).join(" ")).toBe(expected);
    }
  },
);
