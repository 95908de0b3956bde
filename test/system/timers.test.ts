import { expect, test } from "vitest";
import { within } from "../../src/system/timers.js";

const timers = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;

test("resolvesWithin clears its timer when the promise rejects", async () => {
  const before = timers();
  await expect(within(60_000, Promise.reject(new Error("refused")))).rejects.toThrow("refused");
  expect(timers()).toBe(before);
});
