import { expect, test } from "vitest";
import { describeLowMemoryLimit } from "../../../../src/agent/preflight/memory-limit.ts";

const mib = 2 ** 20;
const withoutCgroupV1 = () => undefined;

test.for([0, 64 * mib, 2 ** 64])("accepts a reported limit of %d bytes", (limit) => {
  expect(describeLowMemoryLimit(limit, withoutCgroupV1)).toBeUndefined();
});

test("warns of a limit just below 64 MiB, and states it", () => {
  const warning = describeLowMemoryLimit(64 * mib - 4_096, withoutCgroupV1);
  expect(warning).toContain("too low for the agent (63 MiB)");
});

test.for([512 * mib, 2 ** 63])(
  "accepts a low reservation with a hard limit of %d bytes",
  (limit) => {
    expect(describeLowMemoryLimit(50 * mib, () => limit)).toBeUndefined();
  },
);

test("states the hard limit if the reservation is even lower", () => {
  expect(describeLowMemoryLimit(20 * mib, () => 48 * mib)).toContain("(48 MiB)");
});
