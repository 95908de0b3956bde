import { expect, onTestFinished, test, vi } from "vitest";
import { resolvesWithin, scheduleAfterPoll } from "../../../src/system/timers.ts";

const countTimers = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;

test("resolvesWithin clears its timer when the promise rejects", async () => {
  const before = countTimers();
  await expect(resolvesWithin(60_000, Promise.reject(new Error("refused")))).rejects.toThrow(
    "refused",
  );
  expect(countTimers()).toBe(before);
});

test("scheduleAfterPoll can still be cancelled after its timeout has expired", async () => {
  const calls: string[] = [];
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const cancel = scheduleAfterPoll(10, () => calls.push("cancelled"));
  scheduleAfterPoll(10, () => calls.push("kept"));
  vi.advanceTimersByTime(10);
  cancel();
  await new Promise(setImmediate);
  expect(calls).toEqual(["kept"]);
});
