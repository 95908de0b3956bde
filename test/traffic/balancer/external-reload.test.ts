import { writeFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { HaproxyScenario } from "../haproxy/scenario.ts";
import { LoadGate } from "../harness/load-gate.ts";
import { makeServer, NginxDriverHarness, nginxWithGeneration } from "../nginx/driver-harness.ts";

test.skipIf(missingPrograms("haproxy").length > 0).for([true, false])(
  "does not trust HAProxy's outgoing worker while a reload is loading (master socket: %s)",
  async (hasMasterSocket) => {
    const gate = new LoadGate();
    const scenario = await HaproxyScenario.start({
      backend: [`acl listed src -f ${gate.path}`],
      balancer: ({ pidFile }) =>
        hasMasterSocket ? {} : { master_socket: undefined, pid_file: pidFile },
    });
    const { haproxy, harness } = scenario;
    await harness.converge(scenario.desired("ready", "ready"));
    const before = await harness.observe();
    const open = gate.close();
    process.kill(haproxy.child.pid, "SIGUSR2");
    await eventually("the reload is noticed", async () => !!(await harness.observe()).awaiting);
    expect(await harness.observe()).toMatchObject({
      process: before.process,
      awaiting: "HAProxy to finish reloading",
    });
    await open();
    await eventually("the reload has ended", async () => {
      const { awaiting, error } = await harness.observe();
      return (awaiting ?? error) === undefined;
    });
    expect((await harness.observe()).process).not.toBe(before.process);
  },
);

describe.skipIf(missingPrograms("nginx").length > 0)("nginx", () => {
  const ip = freshIp();
  const [web1, web2] = [makeServer("web1", ip, 9001), makeServer("web2", ip, 9002)];

  test("has unknown servers if the file is repaired while it loads a stale one", async () => {
    const gate = new LoadGate();
    const renderConfig = (layout) => `${nginxWithGeneration(layout)}include ${gate.path};\n`;
    const harness = await NginxDriverHarness.start({ ip, renderConfig });
    const { nginx, proxy } = harness;
    await harness.apply([web1, web2]);
    const stale = harness.configText;
    const before = await harness.apply([web1]);
    const current = harness.configText;
    writeFileSync(nginx.layout.config, stale);
    await proxy.observe();
    const open = gate.close();
    process.kill(nginx.child.pid, "SIGHUP");
    expect((await proxy.observe()).awaiting).toBe("nginx to finish reloading");
    writeFileSync(nginx.layout.config, current);
    await proxy.observe();
    await open();
    await eventually(
      "it has new workers",
      async () => (await proxy.observe()).process !== before.process,
    );
    expect((await proxy.observe()).cannotListServers).toBe(true);
    expect((await harness.apply([web1])).cannotListServers).toBeUndefined();
  });

  test("is not taken to have loaded a file that was replaced before the reload", async () => {
    const harness = await NginxDriverHarness.start({ ip, generation: false });
    await harness.apply([web1]);
    const replaced = harness.configText;
    await harness.apply([web1, web2]);
    const desired = { pools: [], version: "", refused: [], holds: [], frozen: false };
    await expect(harness.proxy.reload(desired, replaced)).rejects.toThrow(
      "another program changed",
    );
  });
});
