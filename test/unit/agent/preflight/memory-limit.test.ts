import { expect, test } from "vitest";
import { describeLowMemoryLimit } from "../../../../src/agent/preflight/memory-limit.js";

test.for([0, 64 * 2 ** 20, 2 ** 64])("accepts a reported limit of %d bytes", (limit) => {
  expect(describeLowMemoryLimit(limit)).toBeUndefined();
});

test("warns of a limit just below 64 MiB, and states it", () => {
  expect(describeLowMemoryLimit(64 * 2 ** 20 - 4_096)).toContain("too low for the agent (63 MiB)");
});
