import { expect, test } from "vitest";
import { DrainTracker } from "../../src/lb/machine/service-record.js";
import { FakeProxy } from "./support/fake-proxy.js";
import { servingBalancer } from "./support/virtual-balancer.js";
import { VirtualHost } from "./support/virtual-host.js";

const serving = new FakeProxy(
  new VirtualHost(),
  "server web web1 10.0.0.1 80 1 ready",
).observeNow();

test("ignores an observation that completes after a later one", () => {
  const record = new DrainTracker();
  const slow = record.startObservation();
  record.recordObservation(record.startObservation(), serving);
  record.recordObservation(slow, { ...serving, servers: [] });
  expect(record.drainStatus("web1").state).toBe("serving");
});

test("reports unknown when the proxy's loaded configuration is unknown", () => {
  const record = new DrainTracker();
  record.recordObservation(record.startObservation(), serving);
  record.recordObservation(record.startObservation(), { ...serving, process: "", servers: [] });
  expect(record.drainStatus("web1").state).toBe("unknown");
});

test("counts old workers from the first observation after a reload", async () => {
  const world = await servingBalancer(["web1", "web2"], {}, false);
  await world.host.advance(20_000);
  world.proxy.lingering = 1;
  world.file.confirm = () => world.host.sleep(1_000);
  world.set("web2", { tag: ["state", "draining"] });
  await world.host.advance(100);
  expect(world.proxy.ready).toEqual(["web1"]);
  expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 1 });
});

test("uses the loaded file for a proxy that cannot list its servers", async () => {
  const world = await servingBalancer(["web1"], {}, false);
  const { host, proxy } = world;
  const state = () => world.balancer.drainStatus("web2").state;
  proxy.observe = async () => ({ ...proxy.observeNow(), cannotListServers: true, servers: [] });
  await host.advance(2_500);
  expect(state()).toBe("unknown");
  world.set("web2");
  await host.advance(20_000);
  proxy.taking.set("reload", 500);
  world.set("web2", { tag: ["state", "draining"] });
  await host.advance(400);
  expect(state()).toBe("serving");
  proxy.lingering = 1;
  await host.advance(400);
  expect([state(), proxy.ready]).toEqual(["draining", ["web1"]]);
  proxy.lingering = 0;
  await host.advance(2_500);
  expect(state()).toBe("out");
});

test("reports draining after a failed reload and out after a drain, for a proxy that cannot list its servers", async () => {
  const world = await servingBalancer(["web1"], {}, false);
  const { host, proxy } = world;
  proxy.observe = async () => ({ ...proxy.observeNow(), cannotListServers: true, servers: [] });
  world.set("web2", { tag: ["state", "draining"] });
  world.set("web3");
  await host.advance(20_000);
  proxy.failing.set("reload", "no");
  world.set("web2", { tag: ["state", "ready"] });
  await host.advance(1_000);
  expect(world.balancer.drainStatus("web2").state).toBe("draining");
  world.set("web2", { tag: ["state", "draining"] });
  proxy.failing.clear();
  await host.advance(20_000);
  expect(world.balancer.drainStatus("web2").state).toBe("out");
});

test("reports neither old nor new servers as out during a slow reload", async () => {
  const world = await servingBalancer(["web1"], {}, false);
  const { host, proxy } = world;
  await host.advance(20_000);
  proxy.taking.set("reload", 5_000);
  world.set("web2");
  await host.advance(100);
  proxy.observe = async () => ({ ...proxy.observeNow(), process: "", servers: [] });
  await host.advance(3_000);
  const states = ["web1", "web2"].map((node) => world.balancer.drainStatus(node).state);
  expect(states).toEqual(["serving", "draining"]);
});
