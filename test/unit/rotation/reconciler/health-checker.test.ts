import { expect, test, vi } from "vitest";
import { TimerQueue } from "../../../../src/base/time/timers.ts";
import { HealthChecker } from "../../../../src/rotation/reconciler/health-checker.ts";

/** Starts the first checks of `count` services, of which 50 run at a time. */
function startChecks(count: number) {
  const timers = new TimerQueue();
  const onChange = vi.fn();
  const running: ((outcome: { value: string | undefined }) => void)[] = [];
  const checker = new HealthChecker({
    now: () => 0,
    timers,
    execute: (_, done) => running.push(done),
    canCheck: () => true,
    onChange,
  });
  const probe = { path: undefined, timeout: 200, tries: 1 };
  checker.setTargets(
    Array.from({ length: count }, (_, index) => ({ ip: "192.0.2.1", port: index + 1, probe })),
  );
  const finish = (checks: number, isHealthy = true): void => {
    for (let done = 0; done < checks; done += 1)
      running.shift()?.({ value: isHealthy ? "" : undefined });
  };
  return { checker, finish, onChange, running, timers };
}

test("reports a first pass at once if no new service is queued", () => {
  const { finish, onChange } = startChecks(50);
  finish(1);
  expect(onChange).toHaveBeenCalledOnce();
});

test("reports the first passes of many services together when the queue is empty", () => {
  const { finish, onChange, timers } = startChecks(200);
  finish(149);
  expect(onChange).not.toHaveBeenCalled();
  finish(1);
  expect(onChange).toHaveBeenCalledOnce();
  timers.runDue(1_000);
  expect(onChange).toHaveBeenCalledOnce();
});

test("reports a first pass after a second although services are still queued", () => {
  const { finish, onChange, timers } = startChecks(200);
  finish(10);
  timers.runDue(999);
  expect(onChange).not.toHaveBeenCalled();
  timers.runDue(1_000);
  expect(onChange).toHaveBeenCalledOnce();
});

test("reports a failure at once although services are queued", () => {
  const { finish, onChange } = startChecks(200);
  finish(1, false);
  expect(onChange).toHaveBeenCalledOnce();
});

test("discards the result of an aborted check, and repeats the check if it is needed again", () => {
  const { checker, finish, onChange, running } = startChecks(0);
  const probe = { path: "/", timeout: 2_000, tries: 1 };
  const target = { ip: "192.0.2.1", port: 80, probe, extended: { expectedWithin: 2_000 } };
  for (const targets of [[target], [], [target]]) checker.setTargets(targets);
  finish(1, false);
  expect(checker.result(target)).toBe("unknown");
  expect(onChange).not.toHaveBeenCalled();
  expect(running).toHaveLength(1);
  finish(1);
  expect(checker.result(target)).toBe("yes");
});

test("checks every service again after a delayed report", () => {
  const { checker, finish, running, timers } = startChecks(60);
  finish(60);
  expect(checker.hasPendingChecks).toBe(false);
  timers.runDue(1_000);
  finish(59);
  expect(running).toHaveLength(1);
});
