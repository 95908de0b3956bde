import { expect, test } from "vitest";
import { RejectionLogLimiter } from "../../../../../src/rotation/reconciler/reporting/rejection-log-limiter.ts";

function rejection(node: string, reason = "the port is none") {
  return { pool: "web", node, reason };
}

test("logs an unchanged rejection only once", () => {
  const log = new RejectionLogLimiter();
  expect(log.selectToLog(0, [rejection("a")])).toEqual([rejection("a")]);
  for (let now = 1; now < 1_000_000; now += 30_000) {
    expect(log.selectToLog(now, [rejection("a")])).toEqual([]);
  }
  expect(log.selectToLog(1_000_000, [rejection("a"), rejection("b")])).toEqual([rejection("b")]);
});

test("logs at most once per minute for a member whose rejection reason keeps changing", () => {
  const log = new RejectionLogLimiter();
  let lines = 0;
  for (let now = 0; now < 600_000; now += 100) {
    // The member is valid in every other decision.
    const refused = now % 200 === 0 ? [rejection("a", `the port ${now}`)] : [];
    lines += log.selectToLog(now, refused).length;
  }
  expect(lines).toBe(10);
});

test("logs at most 100 rejections per minute and resumes logging afterwards", () => {
  const log = new RejectionLogLimiter();
  let lines = 0;
  for (let now = 0; now < 60_000; now += 100) {
    lines += log.selectToLog(now, [
      rejection("a"),
      rejection(`n${now}`),
      rejection(`m${now}`),
    ]).length;
  }
  expect(lines).toBe(100);
  expect(log.selectToLog(120_000, [rejection("a"), rejection("late")])).toEqual([
    rejection("late"),
  ]);
});
