import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { timeUntil } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { type LoadReport, reportLine } from "./support/load-record.js";
import { Stage, type WebNode } from "./support/stage.js";
import { tell } from "./support/tell.js";

describe.skipIf(missingPrograms("haproxy").length > 0)(
  "a member that returns at a new address",
  () => {
    let stage: Stage;

    // Each test stops a node, so a failed test must not pass its testbed on to the next one.
    beforeEach(async () => {
      stage = await Stage.open({ wiring: "built-in", patientChecks: true });
      for (const name of ["web1", "web2", "web3"])
        await stage.add(name, { says: `${name} at first` });
      await stage.inStep();
    });

    afterEach(() => stage?.end());

    /**
     * Stops the node with `stopOld` and restarts it at a new address, under load. Returns the load
     * report and the time until the new address received traffic.
     */
    async function underLoad(
      name: string,
      move: (old: WebNode) => Promise<void>,
    ): Promise<{ report: LoadReport; followed: number }> {
      const says = `${name} elsewhere`;
      const load = startLoad({
        target: stage.haproxy.target,
        clients: { fresh: 5, kept: 10, post: 10, slow: 4 },
        rate: 200,
      });
      try {
        await load.more(100);
        await move(stage.node(name));
        const node = await stage.add(name, { says });
        // The new agent has started and joined at this point.
        const began = performance.now();
        await timeUntil("the new place has traffic", () => load.answered(says) > 0);
        const followed = (load.firstOn(says, 0) ?? began) - began;
        await stage.inStep();
        await load.more(100);
        const since = performance.now();
        await load.more(100);
        expect(load.servedBy(since)).toHaveLength(3);
        expect(stage.node(name)).toBe(node);
        return { report: await load.stop(), followed };
      } finally {
        await load.stop();
      }
    }

    test("routes to the new address after a graceful leave and loses no requests", async () => {
      const { followed, report } = await underLoad("web1", (old) => old.leave());
      tell(
        `graceful: first request ${followed.toFixed(0)} ms after the start; ${reportLine(report)}`,
      );
      expect(report.lost).toEqual([]);
    });

    test("routes to the new address after SIGKILL and an immediate restart, and loses no GET", async () => {
      const { followed, report } = await underLoad("web2", (old) => old.kill());
      tell(
        `killed: first request ${followed.toFixed(0)} ms after the start; ${reportLine(report)}`,
      );
      expect(report.lost.filter(({ client }) => client !== "post")).toEqual([]);
      // Only in-flight POSTs, which cannot be retried, may be lost.
      expect(report.lost.length).toBeLessThanOrEqual(10);
    });

    test("routes to the new address while the old server is still running and loses no requests", async () => {
      let old: WebNode | undefined;
      const { followed, report } = await underLoad("web3", async (node) => {
        old = node;
        await node.agent.kill();
      });
      const before = await old?.web.arrivals();
      await stage.inStep();
      const after = await old?.web.arrivals();
      tell(
        `old one answers: first request ${followed.toFixed(0)} ms after the start; ${reportLine(report)}`,
      );
      expect(report.lost).toEqual([]);
      expect(after?.arrived).toBe(before?.arrived);
    });
  },
);
