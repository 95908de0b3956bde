import { expect } from "vitest";
import type { LoadGenerator } from "../../traffic/support/load-client.ts";
import type { LoadReport } from "../../traffic/support/load-recorder.ts";

/**
 * Call this after the stack has recovered from a fault. Lets `load` send 100 more requests, stops
 * it, and asserts that none of them was lost. Earlier losses are not checked, because they depend
 * on the machine's speed.
 */
export async function expectRecovered(load: LoadGenerator): Promise<LoadReport> {
  const recoveredAt = performance.now();
  await load.waitForRequests(100);
  const report = await load.stop();
  const lostLater = report.lost.filter(({ sentAt }) => sentAt >= recoveredAt);
  expect(lostLater, "requests lost after the recovery").toEqual([]);
  return report;
}
