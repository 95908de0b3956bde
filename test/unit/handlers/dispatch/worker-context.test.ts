import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { Semaphore } from "../../../../src/handlers/dispatch/worker-context.js";

test("a semaphore passes its permit to the next waiter when a task rejects", async () => {
  const semaphore = new Semaphore(1);
  const failing = semaphore.run(() => Promise.reject(new Error("failed")));
  const waiting = semaphore.run(async () => "ran");
  await expect(failing).rejects.toThrow("failed");
  await expect(waiting).resolves.toBe("ran");
});

test("a semaphore keeps its limit after a task has finished", async () => {
  const semaphore = new Semaphore(1);
  await semaphore.run(async () => {});
  const steps: string[] = [];
  const runTask = (name: string) =>
    semaphore.run(async () => {
      steps.push(`start ${name}`);
      await setImmediate();
      steps.push(`end ${name}`);
    });
  await Promise.all([runTask("a"), runTask("b")]);
  expect(steps).toEqual(["start a", "end a", "start b", "end b"]);
});
