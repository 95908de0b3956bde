import { describe, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { type CrashResult, runCrashScenario } from "../support/crash.ts";
import { configWithoutAborts } from "../support/haproxy.ts";
import { formatLoadReport, type LoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Testbed } from "../support/testbed.ts";

const missing = missingPrograms("haproxy");

/**
 * A request to a suspended server hangs until the proxy marks that server down, so the timeout must
 * be long.
 */
const requestTimeout = 25_000;

function printCrashResult(label: string, result: CrashResult): void {
  const { lost, errorWindowMillis, removalMillis, report } = result;
  printMeasurement(
    `${label}: without it after ${removalMillis.toFixed(0)} ms; ${lost} lost, the last after ` +
      `${errorWindowMillis.toFixed(0)} ms; ${formatLoadReport(report)}`,
  );
}

/** Returns the lost requests that were idempotent, which the proxy should have retried. */
function lostGetRequests(report: LoadReport): unknown[] {
  return report.lost.filter(({ client }) => !/post/i.test(client));
}

describe.skipIf(missing.length > 0)("web node failure under load", () => {
  test("loses only in-flight POST requests when a node is killed", async () => {
    const result = await runCrashScenario({
      integration: "built-in",
      lenientChecks: true,
      renderConfig: configWithoutAborts,
      nodes: 3,
      rate: 200,
      fault: (node) => node.kill(),
    });
    printCrashResult("gossipd", result);
    expect(result.lostAfterRemoval).toEqual([]);
    expect(lostGetRequests(result.report)).toEqual([]);
    // In-flight POSTs cannot be retried, so each POST client may lose one request.
    expect(result.lost).toBeLessThanOrEqual(10);
  });

  test.for(["drain", "out"])(
    "loses no GET requests when a server and its agent are stopped by SIGSTOP (on_suspect: %s)",
    async (onSuspect) => {
      const result = await runCrashScenario({
        integration: "built-in",
        nodes: 4,
        rate: 200,
        requestTimeout,
        pool: { on_suspect: onSuspect },
        fault: (node) => node.freeze(),
      });
      printCrashResult(`gossipd, ${onSuspect}`, result);
      expect(lostGetRequests(result.report)).toEqual([]);
      // Each POST client has at most one request in flight to that server, and sends it no more.
      expect(result.report.lost.length).toBeLessThanOrEqual(10);
      expect(result.lostAfterRemoval).toEqual([]);
    },
  );

  test("marks a server that is stopped by SIGSTOP as down through health checks while its agent stays alive", async () => {
    const result = await runCrashScenario({
      integration: "built-in",
      nodes: 4,
      rate: 200,
      fault: (node) => node.web.child.freeze(),
      requestTimeout,
      removedBy: "by checks",
    });
    printCrashResult("gossipd", result);
    expect(lostGetRequests(result.report)).toEqual([]);
    expect(result.lostAfterRemoval).toEqual([]);
  });

  test("loses no requests when half of the agents are paused for 2 s while their servers keep running", async () => {
    const testbed = await Testbed.start({ integration: "built-in", lenientChecks: true });
    onTestFinished(() => testbed.stop());
    await testbed.addAll(["web1", "web2", "web3", "web4"]);
    await testbed.waitForSync();
    const load = startLoad({
      target: testbed.haproxy.target,
      clients: { fresh: 10, kept: 10, post: 10, slow: 4, slowPost: 4 },
      rate: 200,
    });
    const frozen = [testbed.node("web1"), testbed.node("web2")];
    let minReady = 4;
    try {
      await load.waitForRequests(100);
      for (const { agent } of frozen) agent.freeze();
      const startedAt = performance.now();
      await timeUntil("two seconds have passed", async () => {
        const served = await testbed.liveServers();
        minReady = Math.min(minReady, served.filter((text) => !text.includes(" ")).length);
        return performance.now() - startedAt > 2_000;
      });
      for (const { agent } of frozen) agent.thaw();
      await testbed.waitForSync();
      await load.waitForRequests(200);
    } finally {
      for (const { agent } of frozen) agent.thaw();
      await load.stop();
    }
    const report = load.report();
    printMeasurement(`at least ${minReady} of 4 were ready; ${formatLoadReport(report)}`);
    expect(report.lost).toEqual([]);
    // Up to a quarter of the pool may be drained on suspicion.
    expect(minReady).toBeGreaterThanOrEqual(3);
  });
});
