import { expect, test } from "vitest";
import { resolvesWithin } from "../../../src/system/timers.js";

const countTimers = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;

test("resolvesWithin clears its timer when the promise rejects", async () => {
  const before = countTimers();
  await expect(resolvesWithin(60_000, Promise.reject(new Error("refused")))).rejects.toThrow(
    "refused",
  );
  expect(countTimers()).toBe(before);
});
