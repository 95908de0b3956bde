import { expect, onTestFinished, test, vi } from "vitest";
import type { PoolController } from "../../../../src/base/cluster/pool-handlers.ts";
import { randomIntBelow, SeededRandom } from "../../../../src/base/random.ts";
import { addHandlerPool } from "../../../../src/rotation/config/handler-pool-config.ts";
import { HandlerPoolProxy } from "../../../../src/rotation/handler-pool/handler-pool-proxy.ts";
import { GenericOldWorkers } from "../../../../src/rotation/old-workers/generic-old-workers.ts";
import { createMemoryStore } from "../../../support/lb/samples.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { seeds } from "../../../support/seeds.ts";

/** Lets a leave script remove the only server and exit with work left in the background. */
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
    listRejections: () => [],
    readProgress: () => progress,
  };
  const stateStore = { read() {}, write() {} };
  const now = () => clock.now;
  const proxy = new HandlerPoolProxy(config, config.proxy, handlers, {
    log: new RecordedLog(),
    now,
    stateStore,
  });
  proxy.attach({
    isPaused: () => false,
    isDraining: () => true,
    onProgress() {},
  });
  proxy.setTarget({ pools: [{ name: config.pools[0].name, servers: [] }] });
  const work = Promise.withResolvers<void>();
  const observer = controller.onRunStart([server]);
  progress.servers = [];
  observer.onEnd({ summary: "", isOk: true, background: { waitForEnd: () => work.promise } });
  const observeLater = async () => {
    clock.now += 60_000;
    return (await proxy.observe()).servers;
  };
  return { observeLater, progress, proxy, work };
}

test("keeps a removed server draining until the leave script's background work has ended", async () => {
  const { observeLater, proxy, work } = removeInBackground();
  expect(await observeLater()).toMatchObject([{ node: "web1", state: "drain" }]);
  work.resolve();
  await expect.poll(observeLater).toEqual([]);
  expect(proxy.listWarnings()).toEqual([]);
});

test("advises both a handler and an unrelated program if a server may have been kept", async () => {
  const { observeLater, progress, proxy } = removeInBackground();
  progress.possiblyKept = ["web1"];
  await observeLater();
  expect(proxy.listWarnings()).toEqual([
    ["web1", expect.stringMatching(/pass SERF_POOL_SERVERS.*ask another member/)],
  ]);
});

test("ends that drain at its deadline with a warning", async () => {
  const { observeLater, proxy } = removeInBackground();
  const [server] = await observeLater();
  const warning = expect.stringContaining("is still running");
  expect(await proxy.closeConnections(server)).toMatchObject({ warning });
  expect([await observeLater(), proxy.listWarnings()]).toEqual([[], [["web1", warning]]]);
});

test.for([true, false])("reports whether its proxy is unseen (%s)", async (isProxyUnseen) => {
  // The real value depends on whether a proxy runs on the developer's machine.
  const spy = vi.spyOn(GenericOldWorkers.prototype, "isProxyUnseen", "get");
  onTestFinished(() => spy.mockRestore());
  spy.mockReturnValue(isProxyUnseen);
  const { isUnseen = false } = await removeInBackground().proxy.observe();
  expect(isUnseen).toBe(isProxyUnseen);
});

test.for(seeds(2))(
  "lists the same servers after random changes as a new proxy does (SEED=%i)",
  async (seed) => {
    const random = new SeededRandom(seed);
    const isUnusual = () => randomIntBelow(random, 4) === 0;
    const [config] = addHandlerPool(undefined, "role", "").balancers;
    let servers = [];
    const handlers = {
      setTarget() {},
      listRejections: () => [],
      readProgress: () => ({ servers }),
    };
    const deps = { log: new RecordedLog(), now: () => 0, stateStore: createMemoryStore() };
    const open = () => {
      const proxy = new HandlerPoolProxy(config, config.proxy, handlers, deps);
      // The servers of the first target differ from later ones until their joins have run.
      proxy.setTarget({ pools: [] });
      return proxy;
    };
    const observe = (proxy: HandlerPoolProxy) => {
      proxy.setTarget({ pools: [{ name: config.pools[0].name, servers }] });
      return proxy.observe();
    };
    const reused = open();
    for (let step = 0; step < 50; step += 1) {
      servers = [1, 2, 3].map((host) => ({
        node: `web${host}`,
        ip: `192.0.2.${host}`,
        port: 80,
        admission: "ready",
        weight: isUnusual() ? 7 : 100,
        tags: new Map(isUnusual() ? [] : [["port", "80"]]),
        isJoinPending: isUnusual(),
      }));
      expect(await observe(reused)).toEqual(await observe(open()));
    }
  },
);

test("warns of a member whose repeated departure was given up", () => {
  const { progress, proxy } = removeInBackground();
  progress.failedRepeats = ["web1"];
  expect(proxy.listWarnings()).toEqual([
    ["web1", expect.stringContaining("may not have been reloaded")],
  ]);
});

test("restores which scripts have rejected a saved server", async () => {
  const [config] = addHandlerPool(undefined, "role", "").balancers;
  const servers = [1, 2].map((host) => ({
    node: `web${host}`,
    ip: `192.0.2.${host}`,
    port: 80,
    tags: new Map(),
  }));
  let restored = [];
  const handlers = {
    attach: (controller) => {
      restored = controller.restored;
    },
    setTarget() {},
    readProgress: () => ({ servers }),
    listRejections: ({ node }) => (node === "web2" ? ["script"] : []),
  };
  const deps = { log: new RecordedLog(), now: () => 0, stateStore: createMemoryStore() };
  const proxy = new HandlerPoolProxy(config, config.proxy, handlers, deps);
  proxy.setTarget({ pools: [] });
  await proxy.observe();
  new HandlerPoolProxy(config, config.proxy, handlers, deps).attach({});
  expect(restored.map(({ rejectedBy }) => rejectedBy)).toEqual([undefined, ["script"]]);
});
