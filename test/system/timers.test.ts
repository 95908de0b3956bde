import { expect, test } from "vitest";
import { resolvesWithin } from "../../src/system/timers.js";

const timers = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;

test("resolvesWithin clears its timer when the promise rejects", async () => {
  const before = timers();
  await expect(resolvesWithin(60_000, Promise.reject(new Error("refused")))).rejects.toThrow(
    "refused",
  );
  expect(timers()).toBe(before);
});
