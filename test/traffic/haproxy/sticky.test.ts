import { createServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { HaproxyScenario } from "./scenario.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

const cookie = "cookie SRV insert";

describe.for(["slots", "dynamic", "reload"])("in %s mode", (mode) => {
  const balancer = () => ({ mode });

  testWithHaproxy.for([
    ["a cookie", [cookie]],
    ["a dynamic cookie", [`${cookie} dynamic`, "dynamic-cookie-key secret"]],
    ["a stick table", ["stick-table type ip size 100", "stick on src"]],
    ["a cookie and shutdown-sessions", [cookie, "default-server on-marked-down shutdown-sessions"]],
    ["force-persist", [cookie, "force-persist if TRUE"]],
    ["option persist", [cookie, "option persist"]],
  ] as const)("moves a client with %s and finishes its request in flight", async ([, backend]) => {
    const scenario = await HaproxyScenario.start({ backend, balancer });
    const { harness, webs } = scenario;
    await harness.converge(scenario.desired());
    await harness.converge(scenario.desired("ready"));
    const held = await scenario.send("/held");
    await harness.converge(scenario.desired("ready", "ready"));
    expect(await scenario.listResponders(held.cookie)).toEqual(["web1"]);
    const second = await scenario.send("/held", held.cookie);

    const draining = scenario.desired("drain", "ready");
    await harness.applyChanges(draining);
    await timeUntil(
      "only web2 responds",
      async () => (await scenario.listResponders(held.cookie)).join() === "web2",
    );
    await timeUntil(
      "only the held requests remain",
      async () => (await scenario.findServer("web1")).inUse === 2,
    );
    await webs[0].release();
    expect([await held.body, await second.body]).toEqual(["..", ".."]);
    await harness.converge(draining);
  });

  testWithHaproxy(
    "leaves a ready server to its agent check, and keeps a drained one from it",
    async () => {
      let reply = "up";
      let checks = 0;
      const agent = createServer((socket) => {
        checks += 1;
        socket.on("error", () => {}).end(`${reply}\n`);
      });
      onTestFinished(() => void agent.close());
      await new Promise<void>((resolve) => agent.listen(0, "127.0.0.1", resolve));
      const { port } = agent.address() as { port: number };
      const scenario = await HaproxyScenario.start({
        backend: [
          `default-server weight 10 agent-check agent-addr 127.0.0.1 agent-port ${port} agent-inter 50ms`,
        ],
        balancer,
      });
      const { haproxy, harness, webs } = scenario;
      const both = scenario.desired("ready", "ready");
      await harness.converge(scenario.desired("ready"));
      await harness.converge(both);
      for (const [text, state, weight] of [
        ["drain", "drain", 10],
        ["maint", "maint", 10],
        ["ready 50%", "ready", 5],
      ] as const) {
        reply = text;
        await timeUntil(`both servers obey "${text}"`, async () => {
          const servers = (await haproxy.servers()).filter(({ ip }) =>
            webs.some((web) => web.ip === ip),
          );
          return servers.every((server) => server.state === state && server.weight === weight);
        });
        expect(await harness.converge(both)).toEqual([]);
      }

      const draining = scenario.desired("drain", "ready");
      await harness.converge(draining);
      const before = checks;
      await timeUntil("more agent checks have run", () => checks > before + 4);
      expect(await scenario.listResponders()).toEqual(["web2"]);
      expect(await harness.converge(draining)).toEqual([]);
    },
  );
});

testWithHaproxy(
  "counts the requests of a backend that shares its name with a frontend",
  async () => {
    const scenario = await HaproxyScenario.start({
      edit: (text) => text.replace("frontend users", "frontend web"),
    });
    await scenario.harness.converge(scenario.desired("ready"));
    await scenario.send("/held");
    expect(await scenario.findServer("web1")).toMatchObject({ inUse: 1 });
  },
);
