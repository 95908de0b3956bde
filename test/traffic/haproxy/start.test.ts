import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { missingPrograms } from "../../support/system/programs.ts";
import { type HaproxyLayout, type HaproxyOptions, recommendedConfig } from "../support/haproxy.ts";
import { HaproxyDriverHarness, makeBalancerConfig, makeDesiredState } from "./driver-harness.ts";
import { expectNoLossDuring, startHaproxy, startWebServer, toTestMember } from "./helpers.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

/** Writes everything before the frontend section to base.cfg and returns the rest. */
function splitConfig(layout: HaproxyLayout): string {
  const text = recommendedConfig(layout);
  const index = text.indexOf("\nfrontend ");
  writeFileSync(join(layout.directory, "base.cfg"), text.slice(0, index + 1));
  return text.slice(index + 1);
}

testWithHaproxy.for<{ title: string } & Pick<HaproxyOptions, "start" | "renderConfig">>([
  {
    title: "a master socket",
    start: ({ config, masterSocket }) => ({ args: ["-W", "-S", masterSocket, "-f", config] }),
  },
  {
    title: "a master process but no master socket",
    start: ({ config }) => ({ args: ["-W", "-db", "-f", config] }),
  },
  {
    title: "several config files and relative paths",
    renderConfig: splitConfig,
    start: ({ directory }) => ({
      args: ["-W", "-C", directory, "-S", "unix@own.sock", "-f", "base.cfg", "-f", "haproxy.cfg"],
    }),
  },
  {
    title: "a config directory",
    renderConfig: splitConfig,
    start: ({ directory }) => ({ args: ["-W", "-f", directory] }),
  },
  {
    title: "its own environment variables",
    renderConfig: (layout) =>
      recommendedConfig(layout).replace("maxconn 2000", `maxconn "\${CONNECTIONS}"`),
    start: ({ config }) => ({ args: ["-W", "-f", config], env: { CONNECTIONS: "1999" } }),
  },
])(
  "auto-detects the validation, runtime API and reload settings of an HAProxy started with $title",
  async (options) => {
    const [web1, web2] = [await startWebServer("web1", 11), await startWebServer("web2", 12)];
    const haproxy = await startHaproxy(options);
    const harness = new HaproxyDriverHarness(
      haproxy.layout,
      makeBalancerConfig(haproxy.layout, { master_socket: undefined }),
    );
    await harness.converge(makeDesiredState([toTestMember(web1)]));
    const before = await haproxy.command("show info");
    await expectNoLossDuring(haproxy, async () => {
      harness.write(harness.configText.replace("balance roundrobin", "balance leastconn"));
      const actions = await harness.converge(
        makeDesiredState([toTestMember(web1), toTestMember(web2)]),
      );
      expect(actions.join()).toMatch(/reload: the config file has changes/);
    });
    expect(/^Pid: \d+/m.exec(await haproxy.command("show info"))).not.toEqual(
      /^Pid: \d+/m.exec(before),
    );
  },
);
