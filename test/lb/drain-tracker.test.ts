import { expect, test } from "vitest";
import { DrainTracker } from "../../src/lb/machine/drain-tracker.js";
import { FakeProxy } from "./support/fake-proxy.js";
import { sampleDesiredState } from "./support/samples.js";
import { createSyncedBalancer } from "./support/virtual-balancer.js";
import { VirtualHost } from "./support/virtual-host.js";

const serving = new FakeProxy(
  new VirtualHost(),
  "server web web1 10.0.0.1 80 1 ready",
).observeNow();
const draining = sampleDesiredState({ web1: "drain" });

test("ignores a stale proxy state snapshot that arrives after a newer one", () => {
  const tracker = new DrainTracker();
  const slow = tracker.startObservation();
  tracker.recordObservation(tracker.startObservation(), serving);
  tracker.recordObservation(slow, { ...serving, servers: [] });
  expect(tracker.drainStatus("web1", draining).state).toBe("serving");
});

test('reports the drain status as "unknown" when the proxy\'s loaded configuration is unknown', () => {
  const tracker = new DrainTracker();
  tracker.recordObservation(tracker.startObservation(), serving);
  tracker.recordObservation(tracker.startObservation(), { ...serving, process: "", servers: [] });
  expect(tracker.drainStatus("web1", draining).state).toBe("unknown");
});

test("counts a static server that has the node's address as the node's server", () => {
  const tracker = new DrainTracker();
  const servers = serving.servers.map((server) => ({ ...server, node: undefined }));
  tracker.recordObservation(tracker.startObservation(), { ...serving, servers });
  expect(tracker.drainStatus("web1", draining).state).toBe("serving");
});

test('does not report "out" for a node that the balancer is about to add', () => {
  const tracker = new DrainTracker();
  tracker.recordObservation(tracker.startObservation(), { ...serving, servers: [] });
  const ready = sampleDesiredState({ web1: "ready" });
  expect(tracker.drainStatus("web1", draining).state).toBe("out");
  expect(tracker.drainStatus("web1", ready).state).toBe("draining");
  tracker.planned = ready;
  expect(tracker.drainStatus("web1", draining).state).toBe("draining");
});

test('reports "draining" for an idle server whose connections cannot all be counted', () => {
  const tracker = new DrainTracker();
  const uncounted = { state: "maint", hasUncountedConnections: true } as const;
  const servers = serving.servers.map((server) => ({ ...server, ...uncounted }));
  tracker.recordObservation(tracker.startObservation(), { ...serving, servers });
  expect(tracker.drainStatus("web1", draining).state).toBe("draining");
});

test("derives the drain status from the loaded config file when the proxy cannot list its servers", async () => {
  const harness = await createSyncedBalancer(["web1"], {}, false);
  const { host, proxy } = harness;
  const state = () => harness.balancer.drainStatus("web2").state;
  proxy.observe = async () => ({ ...proxy.observeNow(), cannotListServers: true, servers: [] });
  await host.advance(2_500);
  expect(state()).toBe("unknown");
  harness.setMember("web2");
  await host.advance(20_000);
  proxy.delays.set("reload", 500);
  harness.setMember("web2", { tag: ["state", "draining"] });
  await host.advance(400);
  expect(state()).toBe("serving");
  proxy.oldWorkers = 1;
  await host.advance(400);
  expect([state(), proxy.ready]).toEqual(["draining", ["web1"]]);
  proxy.oldWorkers = 0;
  await host.advance(2_500);
  expect(state()).toBe("out");
});

test('reports "draining" after a failed reload and "out" after a later successful drain if the proxy cannot list its servers', async () => {
  const harness = await createSyncedBalancer(["web1"], {}, false);
  const { host, proxy } = harness;
  proxy.observe = async () => ({ ...proxy.observeNow(), cannotListServers: true, servers: [] });
  harness.setMember("web2", { tag: ["state", "draining"] });
  harness.setMember("web3");
  await host.advance(20_000);
  proxy.failures.set("reload", "no");
  harness.setMember("web2", { tag: ["state", "ready"] });
  await host.advance(1_000);
  expect(harness.balancer.drainStatus("web2").state).toBe("draining");
  harness.setMember("web2", { tag: ["state", "draining"] });
  proxy.failures.clear();
  await host.advance(20_000);
  expect(harness.balancer.drainStatus("web2").state).toBe("out");
});

test('reports an existing server as "serving" and a new one as "draining" while a slow reload is in progress', async () => {
  const harness = await createSyncedBalancer(["web1"], {}, false);
  const { host, proxy } = harness;
  await host.advance(20_000);
  proxy.delays.set("reload", 5_000);
  harness.setMember("web2");
  await host.advance(100);
  proxy.observe = async () => ({ ...proxy.observeNow(), process: "", servers: [] });
  await host.advance(3_000);
  const states = ["web1", "web2"].map((node) => harness.balancer.drainStatus(node).state);
  expect(states).toEqual(["serving", "draining"]);
});

test('does not report "out" while a config file that has not been loaded yet lists the node', async () => {
  const harness = await createSyncedBalancer(["web1"], {}, false);
  const { balancer, file, host, proxy } = harness;
  harness.setMember("web2");
  await host.until("the reload has added web2", () => proxy.has("web2"));
  harness.setMember("web3");
  await host.until("the file lists web3", () => file.text?.includes("web3") === true);
  await host.advance(100);
  balancer.execute({ kind: "pause" });
  harness.setMember("web3", { tag: ["state", "draining"] });
  await host.advance(10_000);
  expect(proxy.has("web3")).toBe(false);
  expect(balancer.drainStatus("web3").state).toBe("draining");
  balancer.execute({ kind: "resume" });
  await host.advance(1_000);
  expect(balancer.drainStatus("web3").state).toBe("out");
});
