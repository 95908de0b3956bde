import { expect, test } from "vitest";
import { describeLowMemoryLimit } from "../../../../src/agent/preflight/memory-limit.ts";

const mib = 2 ** 20;

test.for([64 * mib, 2 ** 64, Number.POSITIVE_INFINITY])("accepts a limit of %d bytes", (limit) => {
  expect(describeLowMemoryLimit(limit)).toBeUndefined();
});

test("warns of a limit just below 64 MiB, and states it", () => {
  expect(describeLowMemoryLimit(64 * mib - 4_096)).toContain("too low for the agent (63 MiB)");
});
