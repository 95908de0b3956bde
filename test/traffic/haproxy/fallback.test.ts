import { describe, expect, test } from "vitest";
import { missingPrograms } from "../../support/system/programs.ts";
import type { HaproxyLayout } from "../support/haproxy.ts";
import { HaproxyDriverHarness, makeDesiredState } from "./driver-harness.ts";
import { toTestMember } from "./helpers.ts";
import { HaproxyScenario } from "./scenario.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

const withoutAdminLevel = (text: string): string => text.replace("level admin", "level operator");
const withoutMaster = ({ pidFile }: HaproxyLayout) => ({
  master_socket: undefined,
  pid_file: pidFile,
});

async function listFallbackReasons(harness: HaproxyDriverHarness): Promise<readonly string[]> {
  return (await harness.observe()).reloadFallbacks?.map(({ reason }) => reason) ?? [];
}

describe("fallback to reloads", () => {
  testWithHaproxy(
    "uses reloads after a refused weight, across restarts, until the backend changes",
    async () => {
      const scenario = await HaproxyScenario.start({ backend: ["balance static-rr"] });
      const { haproxy, harness, webs } = scenario;
      await harness.converge(scenario.desired("ready"));
      const weighted = makeDesiredState([
        toTestMember(webs[0]),
        { ...toTestMember(webs[1]), weight: 200 },
      ]);
      await harness.converge(weighted);
      expect((await haproxy.servers()).map(({ weight }) => weight)).toEqual([1, 2]);

      const restarted = new HaproxyDriverHarness(
        haproxy.layout,
        harness.config,
        harness.stateStore,
      );
      expect(await restarted.converge(weighted)).toEqual([]);
      expect(await listFallbackReasons(restarted)).toEqual([expect.stringContaining("static LB")]);

      restarted.write(restarted.configText.replace("static-rr", "roundrobin"));
      await restarted.converge(weighted);
      expect(await listFallbackReasons(restarted)).toEqual([]);
      expect(restarted.configText).toContain("server s01 ");
    },
  );

  testWithHaproxy("uses reloads if HAProxy refuses to add a server", async () => {
    const scenario = await HaproxyScenario.start({
      backend: ["balance uri"],
      balancer: () => ({ mode: "dynamic" }),
    });
    const { harness } = scenario;
    await harness.converge(scenario.desired("ready"));
    await harness.converge(scenario.desired(undefined, "ready"));
    expect(await scenario.listResponders()).toEqual(["web2"]);
    expect(await listFallbackReasons(harness)).toEqual([expect.stringContaining("add server")]);
  });

  testWithHaproxy("uses reloads if the only socket is not at the admin level", async () => {
    const scenario = await HaproxyScenario.start({
      edit: withoutAdminLevel,
      balancer: withoutMaster,
    });
    await scenario.harness.converge(scenario.desired("ready"));
    await scenario.harness.converge(scenario.desired("drain", "ready"));
    expect(await scenario.listResponders()).toEqual(["web2"]);
    expect(await listFallbackReasons(scenario.harness)).toEqual([
      expect.stringContaining("Permission denied"),
    ]);
  });

  testWithHaproxy("uses reloads if a command is accepted but keeps being undone", async () => {
    const scenario = await HaproxyScenario.start();
    const { haproxy, harness } = scenario;
    const desired = scenario.desired("ready", "ready");
    await harness.converge(desired);
    const attempt = async (): Promise<void> => {
      await haproxy.command("set server web/s01 weight 9");
      await harness.proxy.perform((await harness.plan(desired)).steps);
    };
    // A correction that is seen to work does not count towards the limit.
    for (let count = 0; count < 3; count += 1) {
      await attempt();
      await harness.plan(desired);
    }
    await attempt();
    await attempt();
    await expect(attempt()).rejects.toThrow("had no effect");
  });
});

testWithHaproxy.for([
  ["is not at the admin level", withoutAdminLevel],
  ["is not configured", (text: string) => text.replace(/ +stats socket.*\n/, "")],
] as const)("changes servers through the master if the stats socket %s", async ([, edit]) => {
  const scenario = await HaproxyScenario.start();
  const { harness } = scenario;
  harness.write(edit(harness.configText));
  await harness.converge(scenario.desired("ready"));
  const { reloads } = harness;
  await harness.converge(scenario.desired("drain", "ready"));
  expect(await scenario.listResponders()).toEqual(["web2"]);
  expect(harness.reloads).toBe(reloads);
});

testWithHaproxy("does not reload after an operator has edited the file and reloaded", async () => {
  const scenario = await HaproxyScenario.start();
  const { harness } = scenario;
  await harness.converge(scenario.desired("ready"));
  harness.write(harness.configText.replace("retries 3", "retries 4"));
  await scenario.reloadExternally();
  expect(await harness.converge(scenario.desired("ready"))).toEqual([]);
});
