import { expect, test } from "vitest";
import { within } from "../../src/system/timers.js";

const timers = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;

test("a wait for work that fails leaves no timer that keeps the process", async () => {
  const before = timers();
  await expect(within(60_000, Promise.reject(new Error("refused")))).rejects.toThrow("refused");
  expect(timers()).toBe(before);
});
