import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { defaultWaitTimeout, timeUntil } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { CrowdProcess } from "./support/crowd-process.js";
import { reportLine } from "./support/load-record.js";
import { full, size } from "./support/size.js";
import { Stage } from "./support/stage.js";
import { tell } from "./support/tell.js";

const burst = size(15, 50);
const flappers = size(3, 10);

/** Flap period in ms. With a shorter period, not every failure would be detected. */
const flapPeriod = 3_000;
const flapTime = size(8_000, 60_000);

interface Status {
  readonly balancers: readonly {
    readonly damped: readonly { readonly node: string; readonly until: string | null }[];
  }[];
}

describe.skipIf(missingPrograms("haproxy").length > 0)("bursts of membership changes", () => {
  let stage: Stage;

  beforeAll(async () => {
    stage = await Stage.open({
      wiring: "built-in",
      patientChecks: true,
      balancer: { slots: 64, damping: { suppress: 1.8 }, guard: { keep_share: 0 } },
    });
    await stage.addAll(["web1", "web2"]);
    await stage.inStep();
  });

  afterAll(() => stage?.end());

  test("routes requests to a new member without a reload", async () => {
    const { reloads } = await stage.haproxy.master();
    const load = startLoad({ target: stage.haproxy.target, clients: { fresh: 10 }, rate: 200 });
    const times: number[] = [];
    try {
      for (let round = 1; round <= size(3, 30); round += 1) {
        const crowd = await CrowdProcess.start(stage, { prefix: `single${round}-`, count: 1 });
        onTestFinished(() => crowd.child.kill());
        const name = crowd.names[0] ?? "";
        const began = performance.now();
        void crowd.join();
        await timeUntil(`${name} has a request`, () => load.answered(name) > 0, { interval: 2 });
        times.push((load.firstOn(name, 0) ?? Number.NaN) - began);
        await crowd.leave();
        await crowd.child.kill();
      }
    } finally {
      await load.stop();
    }
    const sorted = times.sort((one, other) => one - other);
    const p95 = sorted[Math.ceil(0.95 * sorted.length) - 1] ?? Number.NaN;
    tell(
      `join to first request: p50 ${sorted[Math.floor(sorted.length / 2)]?.toFixed(0)} ms, p95 ${p95.toFixed(0)} ms of ${times.length}`,
    );
    expect((await stage.haproxy.master()).reloads).toBe(reloads);
  });

  test(`routes to ${burst} members that join within 2 s, with at most one reload and no lost requests`, async () => {
    const before = await stage.haproxy.master();
    const crowd = await CrowdProcess.start(stage, { prefix: "burst", count: burst, spread: 2_000 });
    onTestFinished(() => crowd.child.kill());
    const load = startLoad({
      target: stage.haproxy.target,
      clients: { fresh: 10, kept: 20, post: 10, slow: 4 },
      rate: 300,
    });
    let last = Number.NaN;
    try {
      await load.more(50);
      const began = performance.now();
      await crowd.join();
      const joined = performance.now();
      await timeUntil(
        "all have had a request",
        () => crowd.names.every((name) => load.answered(name) > 0),
        { interval: 5, last: () => crowd.names.filter((name) => load.answered(name) === 0) },
      );
      last =
        Math.max(...crowd.names.map((name) => load.firstOn(name, began) ?? Number.NaN)) - joined;
      await load.more(100);
    } finally {
      await load.stop();
    }
    const after = await stage.haproxy.master();
    const report = load.report();
    tell(
      `${burst} joins: the last one served ${last.toFixed(0)} ms after all had joined, ` +
        `${after.reloads - before.reloads} reloads; ${reportLine(report)}`,
    );
    expect(report.lost).toEqual([]);
    expect(after.reloads - before.reloads).toBeLessThanOrEqual(1);
    await crowd.leave();
    await crowd.child.kill();
  });

  test(`suppresses ${flappers} flapping members and loses at most one GET per crash`, async () => {
    const before = await stage.haproxy.master();
    const crowd = await CrowdProcess.start(stage, { prefix: "flap", count: flappers });
    onTestFinished(() => crowd.child.kill());
    await crowd.join();
    const load = startLoad({
      target: stage.haproxy.target,
      // No POST clients, because a POST in flight to a crashing server is lost and cannot be
      // retried.
      clients: { fresh: 10, kept: 20 },
      rate: 200,
    });
    const seen = new Set<string>();
    const began = performance.now();
    try {
      crowd.flap(flapPeriod);
      await timeUntil(
        "each has been held out, and the time is over",
        () => {
          const { balancers } = JSON.parse(readFileSync(stage.statusFile, "utf8")) as Status;
          for (const { node, until } of balancers[0]?.damped ?? []) {
            if (until !== null) seen.add(node);
          }
          return seen.size === flappers && performance.now() - began > flapTime;
        },
        { interval: 200, timeout: flapTime + defaultWaitTimeout, last: () => [...seen] },
      );
      await crowd.stay();
    } finally {
      await load.stop();
    }
    const after = await stage.haproxy.master();
    const report = load.report();
    tell(
      `${flappers} died and came back every ${flapPeriod / 1_000} s for ${flapTime / 1_000} s: ${seen.size} held out, ` +
        `${after.reloads - before.reloads} reloads; ${reportLine(report)}`,
    );
    // The proxy cannot retry a request once its response has started.
    const deaths = flappers * Math.ceil((performance.now() - began) / flapPeriod);
    expect(report.lost.length).toBeLessThanOrEqual(deaths);
    expect(after.reloads - before.reloads).toBeLessThanOrEqual(full ? 10 : 2);
  }, 300_000);
});
