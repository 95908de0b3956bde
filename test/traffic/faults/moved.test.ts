import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { configWithoutAborts } from "../support/haproxy.ts";
import { formatLoadReport, type LoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Testbed, type WebNode } from "../support/testbed.ts";

describe.skipIf(missingPrograms("haproxy").length > 0)(
  "a member that returns at a new address",
  () => {
    let testbed: Testbed;

    // Each test stops a node, so a failed test must not pass its testbed on to the next one.
    beforeEach(async () => {
      testbed = await Testbed.start({
        integration: "built-in",
        lenientChecks: true,
        renderConfig: configWithoutAborts,
      });
      for (const name of ["web1", "web2", "web3"])
        await testbed.add(name, { serverName: `${name} at first` });
      await testbed.waitForSync();
    });

    afterEach(() => testbed?.stop());

    /**
     * Stops the node with `stopOld` and restarts it at a new address, under load. Returns the load
     * report and the time until the new address received traffic.
     */
    async function moveUnderLoad(
      name: string,
      stopOld: (old: WebNode) => Promise<void>,
    ): Promise<{ report: LoadReport; switchoverMillis: number }> {
      const serverName = `${name} elsewhere`;
      const load = startLoad({
        target: testbed.haproxy.target,
        clients: { fresh: 5, kept: 10, post: 10, slow: 4 },
        rate: 200,
      });
      try {
        await load.waitForRequests(100);
        await stopOld(testbed.node(name));
        const node = await testbed.add(name, { serverName });
        // The new agent has started and joined at this point.
        const startedAt = performance.now();
        await timeUntil(
          "the new address receives traffic",
          () => load.responseCount(serverName) > 0,
        );
        const switchoverMillis = (load.firstResponseAt(serverName, 0) ?? startedAt) - startedAt;
        await testbed.waitForSync();
        await load.waitForRequests(100);
        const since = performance.now();
        await load.waitForRequests(100);
        expect(load.servedBy(since)).toHaveLength(3);
        expect(testbed.node(name)).toBe(node);
        return { report: await load.stop(), switchoverMillis };
      } finally {
        await load.stop();
      }
    }

    test("routes to the new address after a graceful leave and loses no requests", async () => {
      const { switchoverMillis, report } = await moveUnderLoad("web1", (old) => old.leave());
      printMeasurement(
        `graceful: first request ${switchoverMillis.toFixed(0)} ms after the start; ${formatLoadReport(report)}`,
      );
      expect(report.lost).toEqual([]);
    });

    test("routes to the new address after SIGKILL and an immediate restart, and loses no GET", async () => {
      const { switchoverMillis, report } = await moveUnderLoad("web2", (old) => old.kill());
      printMeasurement(
        `killed: first request ${switchoverMillis.toFixed(0)} ms after the start; ${formatLoadReport(report)}`,
      );
      expect(report.lost.filter(({ client }) => client !== "post")).toEqual([]);
      // Only in-flight POSTs, which cannot be retried, may be lost.
      expect(report.lost.length).toBeLessThanOrEqual(10);
    });

    test("routes to the new address while the old server is still running and loses no requests", async () => {
      let old: WebNode | undefined;
      const { switchoverMillis, report } = await moveUnderLoad("web3", async (node) => {
        old = node;
        await node.agent.kill();
      });
      const before = await old?.web.fetchRequestCounts();
      await testbed.waitForSync();
      const after = await old?.web.fetchRequestCounts();
      printMeasurement(
        `old one answers: first request ${switchoverMillis.toFixed(0)} ms after the start; ${formatLoadReport(report)}`,
      );
      expect(report.lost).toEqual([]);
      expect(after?.arrived).toBe(before?.arrived);
    });
  },
);
