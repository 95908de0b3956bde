import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { defaultWaitTimeout, timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { readFileAndRuntime } from "../support/file-state.ts";
import { browserClients } from "../support/load-client.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { quickOrFull } from "../support/size.ts";
import { Testbed } from "../support/testbed.ts";

/** Each round scales up to ten web nodes and back down to two. */
const rounds = quickOrFull(2, 20);

const all = Array.from({ length: 10 }, (_, index) => `web${index + 1}`);
const permanent = all.slice(0, 2);
const transient = all.slice(2);

/** The ways in which the balancer can add and remove HAProxy servers. */
const modes = ["slots", "dynamic", "reload"] as const;

const shouldSkip = missingPrograms("haproxy").length > 0;

describe.skipIf(shouldSkip).for(modes)("scaling under load in %s mode", (mode) => {
  const isReloadMode = mode === "reload";
  let testbed: Testbed;

  beforeAll(async () => {
    testbed = await Testbed.start({
      integration: "built-in",
      lenientChecks: true,
      balancer: { mode, ...(isReloadMode ? { governor: { reload_gap: "1s" } } : {}) },
    });
    await testbed.addAll(permanent);
    await testbed.waitForSync();
  });

  afterAll(() => testbed?.stop());

  test(
    `scales from 2 to 10 servers and back ${rounds} times without lost requests or drift`,
    async () => {
      const before = await testbed.haproxy.master();
      const load = startLoad({
        target: testbed.haproxy.target,
        clients: {
          fresh: 10,
          kept: 20,
          post: 10,
          freshPost: 5,
          slow: 4,
          slowPost: 4,
          download: 2,
          ...browserClients,
        },
        rate: 250,
      });
      try {
        for (let round = 1; round <= rounds; round += 1) {
          await testbed.addAll(transient);
          const up = await testbed.waitForSync();
          expect(await fileEqualsRuntime(testbed)).toBe(true);
          const since = performance.now();
          await load.waitForRequests(100);
          await timeUntil("all serve", () => load.servedBy(since).length === all.length, {
            last: () => load.servedBy(since),
          });
          for (const half of [transient.slice(0, 4), transient.slice(4)]) {
            await Promise.all(half.map((name) => testbed.remove(name)));
          }
          const down = await testbed.waitForSync();
          expect(await fileEqualsRuntime(testbed)).toBe(true);
          printMeasurement(
            `round ${round}: in sync ${up.toFixed(0)} ms after the last start, ${down.toFixed(0)} ms after the last stop, ${load.lost} lost so far`,
          );
        }
      } finally {
        await load.stop();
      }
      const report = load.report();
      printMeasurement(formatLoadReport(report));
      expect(report.lost, formatBalancerLog(testbed)).toEqual([]);
      if (!isReloadMode)
        expect(await testbed.haproxy.master()).toEqual({ ...before, oldWorkers: [] });
    },
    (1 + rounds) * 120_000,
  );

  test("loses no requests during a rolling replacement", async () => {
    const before = await testbed.haproxy.master();
    const load = startLoad({
      target: testbed.haproxy.target,
      clients: { fresh: 10, kept: 20, post: 10, slow: 4, slowPost: 4 },
      rate: 250,
    });
    const count = quickOrFull(2, 10);
    try {
      for (let index = 1; index <= count; index += 1) {
        await testbed.add(`new${index}`);
        await testbed.waitForSync();
        await testbed.remove([...testbed.nodes.keys()][0] ?? "");
        await testbed.waitForSync();
      }
    } finally {
      await load.stop();
    }
    const report = load.report();
    printMeasurement(`${count} replaced: ${formatLoadReport(report)}`);
    expect(report.lost, formatBalancerLog(testbed)).toEqual([]);
    if (!isReloadMode)
      expect(await testbed.haproxy.master()).toEqual({ ...before, oldWorkers: [] });
  }, 300_000);
});

/** The log shows whether a request was lost because a slow reload used up the drain timeout. */
function formatBalancerLog({ balancer }: Testbed): string {
  return balancer.combinedOutput.replace(/^.*\[DEBUG\].*\n/gm, "");
}

/** Polls until the file matches the live state, because a change may still be in progress. */
async function fileEqualsRuntime(testbed: Testbed): Promise<true> {
  await expect
    .poll(
      async () => {
        const { file, runtime } = await readFileAndRuntime(testbed.haproxy);
        // HAProxy lists dynamic servers in the order in which they were added.
        return file.toSorted().join() === runtime.toSorted().join() ? "equal" : { file, runtime };
      },
      { timeout: defaultWaitTimeout },
    )
    .toBe("equal");
  return true;
}
