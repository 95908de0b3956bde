import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Testbed } from "../support/testbed.ts";

/** How long the restarted agent has no peers, in ms. This exceeds the balancer's settle time. */
const isolatedMillis = 4_000;

describe.skipIf(missingPrograms("haproxy").length > 0)("restart of the balancer's agent", () => {
  let testbed: Testbed;

  beforeAll(async () => {
    testbed = await Testbed.start({ integration: "built-in", lenientChecks: true });
    await testbed.addAll(["web1", "web2", "web3"]);
    await testbed.waitForSync();
  });

  afterAll(() => testbed?.stop());

  test("leaves the pool unchanged and loses no requests while the restarted agent has no peers", async () => {
    const file = (): string => readFileSync(testbed.haproxy.layout.config, "utf8");
    // Ignore old workers, which may exit during the test.
    const { oldWorkers: _, ...master } = await testbed.haproxy.master();
    const before = { file: file(), served: await testbed.liveServers() };
    const load = startLoad({
      target: testbed.haproxy.target,
      clients: { fresh: 5, kept: 10, post: 5, slow: 2 },
      rate: 150,
    });
    try {
      await load.waitForRequests(100);
      await testbed.killBalancer();
      await load.waitForRequests(50);
      await testbed.startBalancer();
      const startedAt = performance.now();
      await timeUntil("the observation period has passed", async () => {
        expect({ file: file(), served: await testbed.liveServers() }).toEqual(before);
        return performance.now() - startedAt > isolatedMillis;
      });
      await testbed.add("web4");
      const elapsed = await testbed.waitForSync();
      printMeasurement(`in sync ${elapsed.toFixed(0)} ms after it rejoined the cluster`);
      await load.waitForRequests(100);
    } finally {
      await load.stop();
    }
    const report = load.report();
    printMeasurement(formatLoadReport(report));
    expect(report.lost).toEqual([]);
    expect(await testbed.haproxy.master()).toMatchObject(master);
  });
});
