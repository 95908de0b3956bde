import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { defaultWaitTimeout, timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { isFullRun, quickOrFull } from "../support/size.ts";
import { Testbed } from "../support/testbed.ts";
import { WebFleet } from "../support/web-fleet.ts";

const burstSize = quickOrFull(15, 50);
const flappingCount = quickOrFull(3, 10);

/** Flap period in ms. With a shorter period, not every failure would be detected. */
const flapPeriod = 3_000;
const flapDuration = quickOrFull(8_000, 60_000);

interface Status {
  readonly balancers: readonly {
    readonly damped: readonly { readonly node: string; readonly until: string | null }[];
  }[];
}

describe.skipIf(missingPrograms("haproxy").length > 0)("bursts of membership changes", () => {
  let testbed: Testbed;

  beforeAll(async () => {
    testbed = await Testbed.start({
      integration: "built-in",
      lenientChecks: true,
      balancer: { slots: 64, damping: { suppress: 1.8 }, guard: { keep_share: 0 } },
    });
    await testbed.addAll(["web1", "web2"]);
    await testbed.waitForSync();
  });

  afterAll(() => testbed?.stop());

  test("routes requests to a new member without a reload", async () => {
    const { reloads } = await testbed.haproxy.master();
    const load = startLoad({ target: testbed.haproxy.target, clients: { fresh: 10 }, rate: 200 });
    const latencies: number[] = [];
    try {
      for (let round = 1; round <= quickOrFull(3, 30); round += 1) {
        const fleet = await WebFleet.start(testbed, { prefix: `single${round}-`, count: 1 });
        onTestFinished(() => fleet.child.kill());
        const name = fleet.names[0] ?? "";
        const startedAt = performance.now();
        void fleet.join();
        await timeUntil(`${name} has a request`, () => load.responseCount(name) > 0, {
          interval: 2,
        });
        latencies.push((load.firstResponseAt(name, 0) ?? Number.NaN) - startedAt);
        await fleet.leave();
        await fleet.child.kill();
      }
    } finally {
      await load.stop();
    }
    const sorted = latencies.sort((a, b) => a - b);
    const p95 = sorted[Math.ceil(0.95 * sorted.length) - 1] ?? Number.NaN;
    printMeasurement(
      `join to first request: p50 ${sorted[Math.floor(sorted.length / 2)]?.toFixed(0)} ms, p95 ${p95.toFixed(0)} ms of ${latencies.length}`,
    );
    expect((await testbed.haproxy.master()).reloads).toBe(reloads);
  });

  test(`routes to ${burstSize} members that join within 2 s, with at most one reload and no lost requests`, async () => {
    const before = await testbed.haproxy.master();
    const fleet = await WebFleet.start(testbed, {
      prefix: "burst",
      count: burstSize,
      spread: 2_000,
    });
    onTestFinished(() => fleet.child.kill());
    const load = startLoad({
      target: testbed.haproxy.target,
      clients: { fresh: 10, kept: 20, post: 10, slow: 4 },
      rate: 300,
    });
    let last = Number.NaN;
    try {
      await load.waitForRequests(50);
      const startedAt = performance.now();
      await fleet.join();
      const joinedAt = performance.now();
      await timeUntil(
        "every new member has received a request",
        () => fleet.names.every((name) => load.responseCount(name) > 0),
        { interval: 5, last: () => fleet.names.filter((name) => load.responseCount(name) === 0) },
      );
      last =
        Math.max(
          ...fleet.names.map((name) => load.firstResponseAt(name, startedAt) ?? Number.NaN),
        ) - joinedAt;
      await load.waitForRequests(100);
    } finally {
      await load.stop();
    }
    const after = await testbed.haproxy.master();
    const report = load.report();
    printMeasurement(
      `${burstSize} joins: the last one served ${last.toFixed(0)} ms after all had joined, ` +
        `${after.reloads - before.reloads} reloads; ${formatLoadReport(report)}`,
    );
    expect(report.lost).toEqual([]);
    expect(after.reloads - before.reloads).toBeLessThanOrEqual(1);
    await fleet.leave();
    await fleet.child.kill();
  });

  test(`applies flap damping to ${flappingCount} flapping members and loses at most one GET per crash`, async () => {
    const before = await testbed.haproxy.master();
    const fleet = await WebFleet.start(testbed, { prefix: "flap", count: flappingCount });
    onTestFinished(() => fleet.child.kill());
    await fleet.join();
    const load = startLoad({
      target: testbed.haproxy.target,
      // No POST clients, because a POST in flight to a crashing server is lost and cannot be
      // retried.
      clients: { fresh: 10, kept: 20 },
      rate: 200,
    });
    const suppressed = new Set<string>();
    const startedAt = performance.now();
    try {
      fleet.flap(flapPeriod);
      await timeUntil(
        "every flapping member was suppressed and the test period has ended",
        () => {
          const { balancers } = JSON.parse(readFileSync(testbed.statusFile, "utf8")) as Status;
          for (const { node, until } of balancers[0]?.damped ?? []) {
            if (until !== null) suppressed.add(node);
          }
          return suppressed.size === flappingCount && performance.now() - startedAt > flapDuration;
        },
        { interval: 200, timeout: flapDuration + defaultWaitTimeout, last: () => [...suppressed] },
      );
      await fleet.stopFlapping();
    } finally {
      await load.stop();
    }
    const after = await testbed.haproxy.master();
    const report = load.report();
    printMeasurement(
      `${flappingCount} died and came back every ${flapPeriod / 1_000} s for ${flapDuration / 1_000} s: ${suppressed.size} held out, ` +
        `${after.reloads - before.reloads} reloads; ${formatLoadReport(report)}`,
    );
    // The proxy cannot retry a request once its response has started.
    const deaths = flappingCount * Math.ceil((performance.now() - startedAt) / flapPeriod);
    expect(report.lost.length).toBeLessThanOrEqual(deaths);
    expect(after.reloads - before.reloads).toBeLessThanOrEqual(isFullRun ? 10 : 2);
  }, 300_000);
});
