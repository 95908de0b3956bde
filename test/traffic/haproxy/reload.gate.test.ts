import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { recommendedConfig } from "../support/haproxy.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { HaproxyDriverHarness, makeDesiredState } from "./driver-harness.ts";
import {
  expectNoLossDuring,
  print,
  startHaproxy,
  startWebServer,
  toTestMember,
} from "./helpers.ts";

const testWithHaproxy = test.skipIf(missingPrograms("haproxy").length > 0);

testWithHaproxy(
  "loses no requests over 20 reloads at 800 keep-alive requests per second",
  async () => {
    const [web1, web2] = [await startWebServer("web1", 11), await startWebServer("web2", 12)];
    const haproxy = await startHaproxy();
    const harness = new HaproxyDriverHarness(haproxy.layout);
    const desired = makeDesiredState([web1, web2].map(toTestMember));
    await harness.converge(desired);
    const load = startLoad({ target: haproxy.target, clients: { kept: 32, post: 32 }, rate: 800 });
    await load.waitForRequests(200);
    const durations: number[] = [];
    for (let round = 0; round < 20; round += 1) {
      const startedAt = performance.now();
      await harness.proxy.reload(desired, harness.configText);
      durations.push(performance.now() - startedAt);
      await load.waitForRequests(160);
    }
    const report = await load.stop();
    const sorted = durations.toSorted((a, b) => a - b);
    print(
      `reload until confirmed: median ${sorted[10]?.toFixed()} ms, max ${sorted[19]?.toFixed()} ms`,
    );
    print(formatLoadReport(report));
    expect(report.losses, formatLoadReport(report)).toEqual({});
    expect((await haproxy.master()).reloads).toBeGreaterThanOrEqual(21);
  },
);

testWithHaproxy(
  "uses a server's new address after a reload despite the saved server state",
  async () => {
    const [old, next] = [await startWebServer("old", 21), await startWebServer("new", 22)];
    const haproxy = await startHaproxy();
    const harness = new HaproxyDriverHarness(haproxy.layout);
    await harness.converge(makeDesiredState([{ ...toTestMember(old), node: "web1" }]));
    const desired = makeDesiredState([{ ...toTestMember(next), node: "web1" }]);
    await expectNoLossDuring(haproxy, async (load) => {
      // Simulate an unavailable runtime API by changing the slot's address only in the file.
      const text = harness.configText.replace(old.address, next.address);
      expect(text).not.toBe(harness.configText);
      await harness.validateAndCommit(text);
      const startedAt = performance.now();
      await harness.proxy.reload(desired, text);
      await load.waitForRequests(50);
      const first = load.firstResponseAt("new", startedAt) ?? Number.NaN;
      print(`first request on the new address after ${(first - startedAt).toFixed()} ms`);
      // The old worker serves one more request on each connection that it still has.
      await eventually(
        "the old worker exits",
        async () => (await haproxy.master()).oldWorkers.length === 0,
      );
      const since = performance.now();
      await load.waitForRequests(50);
      expect(load.servedBy(since)).toEqual(["new"]);
    });
    expect((await haproxy.servers()).filter(({ state }) => state === "ready")).toMatchObject([
      { ip: next.ip, port: next.port },
    ]);
  },
);

testWithHaproxy("keeps a server marked down across a reload", async () => {
  const [web1, web2] = [await startWebServer("web1", 31), await startWebServer("web2", 32)];
  const haproxy = await startHaproxy({
    // The long timeout ensures that the new process has no check result of its own when it is
    // inspected.
    renderConfig: (layout) =>
      recommendedConfig(layout).replace("timeout check 500ms", "timeout check 20s"),
  });
  const harness = new HaproxyDriverHarness(haproxy.layout);
  const desired = makeDesiredState([web1, web2].map(toTestMember));
  await harness.converge(desired);
  web2.child.freeze();
  const downServer = (await haproxy.servers()).find(({ ip }) => ip === web2.ip)?.name ?? "";
  await haproxy.command(`set server web/${downServer} health down`);
  const up = async (): Promise<readonly string[]> =>
    (await haproxy.servers()).filter((server) => server.up).map(({ ip }) => ip);
  expect(await up()).toEqual([web1.ip]);
  await harness.proxy.reload(desired, harness.configText);
  expect(await up()).toEqual([web1.ip]);
  expect(existsSync(haproxy.layout.stateFile), "the states are not left behind").toBe(false);
});

testWithHaproxy(
  "the desired admin state overrides the saved server state after a reload",
  async () => {
    const [web1, web2, web3] = [
      await startWebServer("web1", 41),
      await startWebServer("web2", 42),
      await startWebServer("web3", 43),
    ];
    const haproxy = await startHaproxy();
    const harness = new HaproxyDriverHarness(haproxy.layout);
    const [first, second, third] = [toTestMember(web1), toTestMember(web2), toTestMember(web3)];
    await harness.converge(makeDesiredState([first, second, third]));
    // Make manual runtime changes that are not reflected in the file.
    for (const server of await haproxy.servers()) {
      if (server.ip === first.ip)
        await haproxy.command(`set server web/${server.name} state maint`);
      if (server.ip === second.ip)
        await haproxy.command(`set server web/${server.name} state drain`);
    }
    const desired = makeDesiredState([first, second, { ...third, admission: "out" }]);
    const text = await harness.render(desired);
    await harness.validateAndCommit(text);
    await harness.proxy.reload(desired, text);
    const states = (await haproxy.servers())
      .filter(({ port }) => port > 9)
      .map(({ ip, state, up }) => [ip, state, up]);
    expect(states).toEqual([
      [first.ip, "ready", true],
      [second.ip, "ready", true],
      [third.ip, "maint", false],
    ]);
  },
);
