import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import type { Haproxy } from "../support/haproxy.ts";
import {
  HaproxyDriverHarness,
  makeBalancerConfig,
  makeDesiredState,
  type TestMember,
} from "./driver-harness.ts";
import { expectNoLossDuring, startHaproxy, startWebServer, toTestMember } from "./helpers.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

/**
 * Returns a harness that renders the whole config from a template, with `lines` in place of the
 * managed block.
 */
function createTemplateHarness(
  haproxy: Haproxy,
  harness: HaproxyDriverHarness,
  lines: string,
): HaproxyDriverHarness {
  const template = join(haproxy.layout.directory, "template");
  const text = harness.configText.replace(/ *# gossipd begin web\n.*# gossipd end web\n/s, lines);
  expect(text).not.toBe(harness.configText);
  writeFileSync(template, text, { mode: 0o644 });
  return new HaproxyDriverHarness(haproxy.layout, makeBalancerConfig(haproxy.layout, { template }));
}

async function startTwoServers(host: number): Promise<readonly [TestMember, TestMember]> {
  const [web1, web2] = [await startWebServer("web1", host), await startWebServer("web2", host + 1)];
  return [toTestMember(web1), toTestMember(web2)];
}

testWithHaproxy(
  'updates servers without a reload when the template uses the built-in "servers" tag',
  async () => {
    const [first, second] = await startTwoServers(11);
    const haproxy = await startHaproxy();
    const harness = createTemplateHarness(
      haproxy,
      new HaproxyDriverHarness(haproxy.layout),
      `    {% servers "web" %}\n`,
    );
    await harness.converge(makeDesiredState([first]));
    expect(harness.reloads).toBe(1);
    await expectNoLossDuring(haproxy, async (load) => {
      await harness.converge(makeDesiredState([first, second]));
      await eventually("both serve", () => load.responseCount("web2") > 0);
      await harness.converge(makeDesiredState([second]));
    });
    expect(harness.reloads).toBe(1);
    expect(harness.configText).toMatch(/# gossipd begin web\n +server s01 /);
  },
);

testWithHaproxy(
  "reloads on a member join but not on a member failure when the template renders the server lines itself",
  async () => {
    const [first, second] = await startTwoServers(13);
    const haproxy = await startHaproxy();
    const harness = createTemplateHarness(
      haproxy,
      new HaproxyDriverHarness(haproxy.layout),
      `{% for s in pools[0].servers %}    server {{ s.name }} {{ s | host_port }} weight {{ s.weight }}
{% endfor %}    server sorry 127.0.0.1:1 backup
`,
    );
    await harness.converge(makeDesiredState([first]));
    const both = makeDesiredState([first, second]);
    await expectNoLossDuring(haproxy, async (load) => {
      expect(await harness.converge(both)).toEqual([expect.stringMatching(/^reload: /)]);
      await eventually("both serve", () => load.responseCount("web2") > 0);
    });
    // The current file is enough to take a server out, before a new one is written.
    const { steps, reload } = await harness.plan(
      makeDesiredState([first, { ...second, admission: "out" }]),
    );
    expect(steps).toMatchObject([{ description: "web/web2: out (web2, failed)", urgent: true }]);
    expect(reload).toBeUndefined();
    await harness.proxy.perform(steps);
    const states = async (): Promise<readonly string[]> =>
      (await haproxy.servers()).map(({ name, state }) => `${name} ${state}`);
    expect(await states()).toEqual(["web1 ready", "web2 maint", "sorry ready"]);
    expect(await harness.converge(both)).toEqual(["web/web2: ready (web2, alive)"]);
  },
);
