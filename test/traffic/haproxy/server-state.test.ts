import { once } from "node:events";
import { chmodSync, readFileSync, statSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { createOrigin } from "../../support/lb/origin.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { HaproxyDriverHarness, makeDesiredState } from "./driver-harness.ts";
import { net } from "./helpers.ts";
import { HaproxyScenario } from "./scenario.ts";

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

/** Returns every server's row of `show servers state`, without the cells that checks change. */
async function readSettings({ haproxy }: HaproxyScenario): Promise<readonly object[]> {
  const [, header = "", ...rows] = (await haproxy.command("show servers state")).trim().split("\n");
  const columns = header.split(" ").slice(1);
  const isVolatile = /time|op_state|check_(status|result|health|state)|agent_state/;
  return rows.map((row) => {
    const cells = row.split(" ").map((cell, index) => [columns[index], cell]);
    return Object.fromEntries(cells.filter(([column]) => !isVolatile.test(column)));
  });
}

testWithHaproxy(
  "a reload applies each change to a server line as if there were no state file",
  async () => {
    const [ip, other] = [net(13), net(14)];
    const changes = {
      "tls-on": [`${ip}:9`, `${ip}:9 ssl verify none`],
      "tls-off": [`${ip}:9 ssl verify none`, `${ip}:9 check check-ssl verify none`],
      "check-port": [`${ip}:9 check port 10`, `${ip}:9 check port 11`],
      "no-check-port": [`${ip}:9 check port 10`, `${ip}:9 check`],
      "check-address": [`${ip}:9 check addr ${ip}`, `${ip}:9 check addr ${other}`],
      "agent-port": [`${ip}:9 agent-check agent-port 10`, `${ip}:9 agent-check agent-port 11`],
      "agent-address": [ip, other].map(
        (it) => `${ip}:9 agent-check agent-port 10 agent-addr ${it}`,
      ),
      weight: [`${ip}:9 weight 5`, `${ip}:9 weight 6`],
      "zero-weight": [`${ip}:9 weight 0`, `${ip}:9`],
      address: [`${ip}:9`, `${other}:9`],
      "resolved-address": [`localhost:9 init-addr ${ip}`, "localhost:9"],
      port: [`${ip}:9`, `${ip}:10`],
      "relative-port": [ip, `${ip}:+1`],
      disabled: [`${ip}:9`, `${ip}:9 disabled`],
      enabled: [`${ip}:9 disabled`, `${ip}:9`],
    };
    const [before, after] = [0, 1].map((side) =>
      Object.entries(changes)
        .map(([name, lines]) => `    server ${name} ${lines[side]}\n`)
        .join(""),
    );
    const edit = (text: string) => `${text}backend static\n${before}`;
    const scenario = await HaproxyScenario.start({ edit });
    const { harness } = scenario;
    await harness.converge(scenario.desired());
    harness.write(harness.configText.replace(before, after));
    await harness.proxy.reload(scenario.desired(), harness.configText);
    const settings = await readSettings(scenario);
    expect(await scenario.haproxy.command("show servers state")).toContain(` enabled ${ip} 2 0 `);
    // The state file exists only during the driver's own reloads.
    await scenario.reloadExternally();
    expect(settings).toEqual(await readSettings(scenario));
  },
);

testWithHaproxy.for([
  ["slots", "global"],
  ["dynamic", "global"],
  ["reload", "global"],
  ["reload", "local"],
])(
  "switches a pool to TLS and keeps its health (%s mode, %s state file)",
  async ([mode, scope]) => {
    const scenario = await HaproxyScenario.start({
      balancer: () => ({ mode }),
      backend: [
        `load-server-state-from-file ${scope}`,
        "default-server check inter 1h fall 9 rise 9",
      ],
      edit: (text) =>
        `${text}    server-state-file-name ${/server-state-file (\S+)/.exec(text)?.[1]}.web\n`,
    });
    const { haproxy, harness } = scenario;
    const desired = scenario.desired("ready");
    await harness.converge(desired);
    const { name } = await scenario.findServer("web1");
    await haproxy.command(`set server web/${name} health down`);
    const leftover = `${await haproxy.command("show servers state")}\n`;
    writeFileSync(`${haproxy.layout.stateFile}.web`, leftover);
    // The checks keep passing, so only the saved health can keep the server down.
    const options = "ssl verify none no-check-ssl";
    harness.write(harness.configText.replace("default-server check", `$& ${options}`));
    await harness.converge(desired);
    expect(await readSettings(scenario)).toContainEqual(
      expect.objectContaining({ srv_name: name, srv_use_ssl: "1" }),
    );
    expect((await scenario.findServer("web1")).up).toBe(false);
  },
);

testWithHaproxy("a reload leaves an existing state file valid, without its servers", async () => {
  const scenario = await HaproxyScenario.start({
    backend: ["load-server-state-from-file global"],
    balancer: () => ({ mode: "reload" }),
  });
  const { haproxy, harness } = scenario;
  const { stateFile } = haproxy.layout;
  writeFileSync(stateFile, "1\n");
  chmodSync(stateFile, 0o664);
  await harness.converge(scenario.desired("ready"));
  await harness.converge(scenario.desired("ready", "ready"));
  expect(readFileSync(stateFile, "utf8")).toBe("1\n");
  expect(statSync(stateFile).mode & 0o777).toBe(0o664);
});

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
