import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { timeUntil } from "../../src/kit/waiting.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { reportLine } from "./support/load-record.js";
import { Stage } from "./support/stage.js";
import { tell } from "./support/tell.js";

/** How long the restarted agent has no peers, in ms. This exceeds the balancer's settle time. */
const alone = 4_000;

describe.skipIf(missingPrograms("haproxy").length > 0)("restart of the balancer's agent", () => {
  let stage: Stage;

  beforeAll(async () => {
    stage = await Stage.open({ wiring: "built-in", patientChecks: true });
    await stage.addAll(["web1", "web2", "web3"]);
    await stage.inStep();
  });

  afterAll(() => stage?.end());

  test("leaves the pool unchanged and loses no requests while the restarted agent has no peers", async () => {
    const file = (): string => readFileSync(stage.haproxy.place.config, "utf8");
    // Ignore old workers, which may exit during the test.
    const { lingering: _, ...master } = await stage.haproxy.master();
    const before = { file: file(), served: await stage.served() };
    const load = startLoad({
      target: stage.haproxy.target,
      clients: { fresh: 5, kept: 10, post: 5, slow: 2 },
      rate: 150,
    });
    try {
      await load.more(100);
      await stage.killBalancer();
      await load.more(50);
      await stage.startBalancer();
      const began = performance.now();
      await timeUntil("time passes", async () => {
        expect({ file: file(), served: await stage.served() }).toEqual(before);
        return performance.now() - began > alone;
      });
      await stage.add("web4");
      const took = await stage.inStep();
      tell(`in step ${took.toFixed(0)} ms after it heard of the others again`);
      await load.more(100);
    } finally {
      await load.stop();
    }
    const report = load.report();
    tell(reportLine(report));
    expect(report.lost).toEqual([]);
    expect(await stage.haproxy.master()).toMatchObject(master);
  });
});
