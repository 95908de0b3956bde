import { expect, test } from "vitest";
import { Semaphore } from "../../../src/handlers/dispatch/worker-context.js";

test("a semaphore passes its permit to the next waiter when a task rejects", async () => {
  const semaphore = new Semaphore(1);
  const failing = semaphore.run(() => Promise.reject(new Error("failed")));
  const waiting = semaphore.run(async () => "ran");
  await expect(failing).rejects.toThrow("failed");
  await expect(waiting).resolves.toBe("ran");
});
