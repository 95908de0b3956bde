import { describe, expect, test } from "vitest";
import { missingPrograms } from "../../support/system/programs.ts";
import { HaproxyScenario } from "./scenario.ts";

describe.skipIf(missingPrograms("haproxy").length > 0)("an emptied round-robin backend", () => {
  test.for([
    { mode: "slots", order: "together" },
    { mode: "slots", order: "one by one" },
    { mode: "dynamic", order: "together" },
  ])("uses all servers that return $order in $mode mode", async ({ mode, order }) => {
    const scenario = await HaproxyScenario.start({
      backend: ["balance roundrobin", "default-server weight 10"],
      balancer: () => ({ mode }),
    });
    const { harness } = scenario;
    await harness.converge(scenario.desired("ready", "ready"));
    // A round has 320 requests. The scheduler skips the first server if more than half have passed.
    for (let count = 0; count < 180; count += 1) await (await scenario.send()).body;
    await harness.converge(scenario.desired());

    if (order === "one by one") await harness.converge(scenario.desired("ready"));
    await harness.converge(scenario.desired("ready", "ready"));

    expect(await scenario.listResponders()).toEqual(["web1", "web2"]);
    expect((await harness.observe()).reloadFallbacks).toBeUndefined();
  });
});
