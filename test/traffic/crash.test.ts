import { describe, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { type CrashResult, crash } from "./support/crash.js";
import { type LoadReport, reportLine } from "./support/load-record.js";
import { Stage } from "./support/stage.js";
import { tell } from "./support/tell.js";

const missing = missingPrograms("haproxy");

/**
 * A request to a suspended server hangs until the proxy marks that server down, so the timeout must
 * be long.
 */
const patience = 25_000;

function tellOf(what: string, result: CrashResult): void {
  const { lost, suffered, rewired, report } = result;
  tell(
    `${what}: without it after ${rewired.toFixed(0)} ms; ${lost} lost, the last after ` +
      `${suffered.toFixed(0)} ms; ${reportLine(report)}`,
  );
}

/** Returns the lost requests that were idempotent, which the proxy should have retried. */
function lostReads(report: LoadReport): unknown[] {
  return report.lost.filter(({ client }) => !/post/i.test(client));
}

describe.skipIf(missing.length > 0)("web node failure under load", () => {
  test("loses only in-flight POST requests when a node is killed", async () => {
    const ours = await crash({
      wiring: "built-in",
      patientChecks: true,
      nodes: 3,
      rate: 200,
      fault: (node) => node.kill(),
    });
    tellOf("gossipd", ours);
    expect(ours.lostAfterRemoval).toEqual([]);
    expect(lostReads(ours.report)).toEqual([]);
    // In-flight POSTs cannot be retried, so each POST client may lose one request.
    expect(ours.lost).toBeLessThanOrEqual(10);
  });

  test.for(["drain", "out"])(
    "loses no GET when a server and its agent are suspended (on_suspect: %s)",
    async (onSuspect) => {
      const ours = await crash({
        wiring: "built-in",
        nodes: 4,
        rate: 200,
        patience,
        pool: { on_suspect: onSuspect },
        fault: (node) => node.freeze(),
      });
      tellOf(`gossipd, ${onSuspect}`, ours);
      expect(lostReads(ours.report)).toEqual([]);
      // Each POST client has at most one request in flight to that server, and sends it no more.
      expect(ours.report.lost.length).toBeLessThanOrEqual(10);
      expect(ours.lostAfterRemoval).toEqual([]);
    },
  );

  test("marks a suspended server down by health check while its agent stays alive", async () => {
    const ours = await crash({
      wiring: "built-in",
      nodes: 4,
      rate: 200,
      fault: (node) => node.web.child.freeze(),
      patience,
      outOfService: "by checks",
    });
    tellOf("gossipd", ours);
    expect(lostReads(ours.report)).toEqual([]);
    expect(ours.lostAfterRemoval).toEqual([]);
  });

  test("loses no requests when half of the agents are suspended for 2 s and their servers keep running", async () => {
    const stage = await Stage.open({ wiring: "built-in", patientChecks: true });
    onTestFinished(() => stage.end());
    await stage.addAll(["web1", "web2", "web3", "web4"]);
    await stage.inStep();
    const load = startLoad({
      target: stage.haproxy.target,
      clients: { fresh: 10, kept: 10, post: 10, slow: 4, slowPost: 4 },
      rate: 200,
    });
    const frozen = [stage.node("web1"), stage.node("web2")];
    let leastReady = 4;
    try {
      await load.more(100);
      for (const { agent } of frozen) agent.freeze();
      const began = performance.now();
      await timeUntil("two seconds are over", async () => {
        const served = await stage.served();
        leastReady = Math.min(leastReady, served.filter((text) => !text.includes(" ")).length);
        return performance.now() - began > 2_000;
      });
      for (const { agent } of frozen) agent.thaw();
      await stage.inStep();
      await load.more(200);
    } finally {
      for (const { agent } of frozen) agent.thaw();
      await load.stop();
    }
    const report = load.report();
    tell(`at least ${leastReady} of 4 were ready; ${reportLine(report)}`);
    expect(report.lost).toEqual([]);
    // Up to a quarter of the pool may be drained on suspicion.
    expect(leastReady).toBeGreaterThanOrEqual(3);
  });
});
