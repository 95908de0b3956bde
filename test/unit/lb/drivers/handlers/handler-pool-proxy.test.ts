import { expect, test } from "vitest";
import type { PoolController } from "../../../../../src/base/cluster/pool-handlers.js";
import { createDeferred } from "../../../../../src/base/deferred.js";
import { addHandlerPool } from "../../../../../src/lb/config/handler-pool-config.js";
import { HandlerPoolProxy } from "../../../../../src/lb/drivers/handlers/handler-pool-proxy.js";

/** Lets a leave script remove the only server and exit, long ago, with work left in the background. */
function removeInBackground() {
  const [config] = addHandlerPool(undefined, "role", "").balancers;
  const server = { node: "web1", ip: "192.0.2.1", port: 80, tags: new Map() };
  const progress = { servers: [server], isApplied: true, possiblyKept: [] };
  const clock = { now: 0 };
  let controller: PoolController;
  const handlers = {
    attach: (attached) => {
      controller = attached;
    },
    setTarget() {},
    readProgress: () => progress,
  };
  const stateStore = { read() {}, write() {} };
  const now = () => clock.now;
  const proxy = new HandlerPoolProxy(config, config.proxy, handlers, { now, stateStore });
  proxy.attach({ isPaused: () => false, isDraining: () => true, onProgress() {} });
  proxy.setTarget({ pools: [{ name: config.pools[0].name, servers: [] }] });
  const work = createDeferred();
  const observer = controller.onRunStart([server]);
  progress.servers = [];
  observer.onEnd({ summary: "", isOk: true, background: { waitForEnd: () => work.promise } });
  const observeLater = async () => {
    clock.now += 60_000;
    return (await proxy.observe()).servers;
  };
  return { observeLater, proxy, work };
}

test("keeps a removed server draining until the leave script's background work has ended", async () => {
  const { observeLater, proxy, work } = removeInBackground();
  expect(await observeLater()).toMatchObject([{ node: "web1", state: "drain" }]);
  work.resolve();
  await expect.poll(observeLater).toEqual([]);
  expect(proxy.listWarnings()).toEqual([]);
});

test("ends that drain at its deadline with a warning", async () => {
  const { observeLater, proxy } = removeInBackground();
  const [server] = await observeLater();
  const warning = expect.stringContaining("is still running");
  expect(await proxy.closeConnections(server)).toMatchObject({ warning });
  expect([await observeLater(), proxy.listWarnings()]).toEqual([[], [["web1", warning]]]);
});
