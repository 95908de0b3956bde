import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "#harness/waiting.js";
import { createOrigin } from "../support/origin.js";
import { missingPrograms } from "../support/programs.js";
import { HaproxyDriverHarness, makeDesiredState } from "./haproxy-driver-harness.js";
import { net } from "./haproxy-helpers.js";
import { HaproxyScenario } from "./haproxy-scenario.js";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

testWithHaproxy.for([
  ["slots", "global"],
  ["dynamic", "global"],
  ["reload", "global"],
  ["reload", "none"],
])(
  "keeps a returning server down until its check passes (%s mode, state file %s)",
  async ([mode, scope]) => {
    let status = 503;
    const server = createOrigin((_, response) => response.writeHead(status).end()).listen(
      0,
      net(13),
    );
    onTestFinished(() => void server.close().closeAllConnections());
    await once(server, "listening");
    const standby = { node: "db2", ip: net(13), port: (server.address() as AddressInfo).port };
    const { haproxy, harness } = await HaproxyScenario.start({
      balancer: () => ({ mode }),
      backend: [
        "option httpchk",
        "timeout check 20s",
        `load-server-state-from-file ${scope}`,
        "default-server check inter 200ms rise 1 fall 1",
      ],
    });
    const isUp = async () =>
      (await harness.observe()).servers.find(({ node }) => node === "db2")?.up;
    await harness.converge(makeDesiredState([standby]));
    await eventually("the check fails", async () => (await isUp()) === false);
    // From now on, HAProxy's own check would take too long to correct a wrong state.
    const held: (() => void)[] = [];
    server.removeAllListeners("request").on("request", (_, response) => {
      if (status === 200) response.end();
      else held.push(() => response.end());
    });
    for (const absence of [[{ ...standby, admission: "drain" } as const], []]) {
      await harness.converge(makeDesiredState(absence));
      const restarted = new HaproxyDriverHarness(
        haproxy.layout,
        harness.config,
        harness.stateStore,
      );
      await restarted.converge(makeDesiredState([standby]));
      expect(await isUp()).toBe(false);
    }
    status = 200;
    for (const respond of held) respond();
    await eventually("the check passes", async () => (await isUp()) === true);
  },
);

testWithHaproxy.for(["global", "local"])(
  "a leftover %s state file does not undo later changes at a reload",
  async (scope) => {
    const scenario = await HaproxyScenario.start({
      backend: [`load-server-state-from-file ${scope}`],
      edit: (text) =>
        `${text}    server-state-file-name ${/server-state-file (\S+)/.exec(text)?.[1]}.web\n`,
    });
    const { haproxy, harness } = scenario;
    const path = `${haproxy.layout.stateFile}${scope === "local" ? ".web" : ""}`;
    await harness.converge(scenario.desired("ready"));
    writeFileSync(path, `${await haproxy.command("show servers state")}\n`);
    await harness.converge(scenario.desired("drain", "ready"));
    await scenario.reloadExternally();
    expect(await scenario.listResponders()).toEqual(["web2"]);
    expect(readFileSync(path, "utf8")).toContain(" s03 ");
  },
);

testWithHaproxy.for([
  ["slots", "map-based", false],
  ["slots", "consistent", false],
  ["dynamic", "consistent", true],
  ["reload", "map-based", true],
  ["reload", "consistent", true],
] as const)(
  "reports whether the join order changes a hash (%s mode, %s)",
  async ([mode, type, isSame]) => {
    const members = [11, 12].map((host) => ({ node: `web${host}`, ip: net(host), port: 9 }));
    const layouts = [];
    for (const first of members) {
      const backend = ["balance source", `hash-type ${type}`];
      const { haproxy, harness } = await HaproxyScenario.start({
        backend,
        balancer: () => ({ mode }),
      });
      await harness.converge(makeDesiredState([first]));
      await harness.converge(makeDesiredState(members));
      layouts.push((await harness.observe()).hashLayout ?? expect.unreachable());
      await haproxy.stop();
    }
    expect(layouts[0] === layouts[1]).toBe(isSame);
  },
);
