import { expect, test } from "vitest";
import type { Coroutine } from "../../../../src/rotation/reconciler/coroutine.ts";
import { DrainTracker } from "../../../../src/rotation/reconciler/drain-tracker.ts";
import { FakeProxy } from "../../../support/lb/fake-proxy.ts";
import { createMemoryStore, sampleDesiredState } from "../../../support/lb/samples.ts";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";
import { VirtualHost } from "../../../support/lb/virtual-host.ts";

const serving = new FakeProxy(
  new VirtualHost(),
  "server web web1 10.0.0.1 80 1 ready",
).observeNow();
const draining = sampleDesiredState({ web1: "drain" });

const createTracker = () => new DrainTracker(createMemoryStore());

test("ignores a stale proxy state snapshot that arrives after a newer one", () => {
  const tracker = createTracker();
  const slow = tracker.startObservation();
  tracker.recordObservation(tracker.startObservation(), serving);
  tracker.recordObservation(slow, { ...serving, servers: [] });
  expect(tracker.snapshot()?.servers).toEqual(serving.servers);
});

test("has no snapshot when the proxy's loaded configuration is unknown", () => {
  const tracker = createTracker();
  tracker.recordObservation(tracker.startObservation(), serving);
  tracker.recordObservation(tracker.startObservation(), { ...serving, process: "", servers: [] });
  expect(tracker.snapshot()).toBeUndefined();
});

test("lists no pending removals while the proxy's state is unknown", () => {
  const tracker = createTracker();
  tracker.recordObservation(tracker.startObservation(), serving);
  expect(tracker.listPendingRemovals(draining, false)).toEqual(["web1"]);
  tracker.recordObservation(tracker.startObservation(), { ...serving, error: "unreachable" });
  expect(tracker.listPendingRemovals(draining, false)).toEqual([]);
});

test("stops expecting a written server once the proxy is seen to serve it", () => {
  const tracker = createTracker();
  const server = { pool: "web", node: "web1", ip: "10.0.0.1", port: 80 };
  tracker.recordObservation(tracker.startObservation(), { ...serving, servers: [] });
  tracker.recordWrite(sampleDesiredState({ web1: "ready" }));
  expect(tracker.snapshot()?.mayBeAdded(server, true)).toBe(true);
  tracker.recordObservation(tracker.startObservation(), serving);
  expect(tracker.snapshot()?.mayBeAdded(server, true)).toBe(false);
});

test("expects a written server that the proxy served only before it became unreachable", () => {
  const tracker = createTracker();
  const server = { pool: "web", node: "web1", ip: "10.0.0.1", port: 80 };
  tracker.recordObservation(tracker.startObservation(), serving);
  tracker.recordObservation(tracker.startObservation(), { ...serving, error: "unreachable" });
  tracker.recordWrite(sampleDesiredState({ web1: "ready" }));
  tracker.recordObservation(tracker.startObservation(), { ...serving, servers: [] });
  expect(tracker.snapshot()?.mayBeAdded(server, true)).toBe(true);
});

test("confirms a change only with an observation that started after it", () => {
  function* finishAtOnce(): Coroutine<void> {
    yield* [];
  }
  const tracker = createTracker();
  const earlier = tracker.startObservation();
  tracker.trackChange(draining, finishAtOnce()).next();
  tracker.recordObservation(earlier, serving);
  expect(tracker.hasUnobservedChanges).toBe(true);
  tracker.recordObservation(tracker.startObservation(), serving);
  expect(tracker.hasUnobservedChanges).toBe(false);
});

test("reports what the running reconciliation is about to add or remove", () => {
  const tracker = createTracker();
  tracker.recordObservation(tracker.startObservation(), { ...serving, servers: [] });
  const ready = sampleDesiredState({ web1: "ready" });
  const server = { pool: "web", ...ready.pools[0]?.servers[0] };
  const changes = () => [
    tracker.snapshot()?.mayBeAdded(server, false),
    tracker.snapshot()?.mayBeRemoved(server, false),
  ];
  expect(changes()).toEqual([false, false]);
  tracker.setPlanned(ready);
  expect(changes()).toEqual([true, false]);
  tracker.setPlanned(draining);
  expect(changes()).toEqual([false, true]);
});

test('reports "unknown" while the proxy cannot tell which servers it has loaded', async () => {
  const { balancer, host, proxy } = await createSyncedBalancer(["web1"], {}, false);
  proxy.observe = async () => ({ ...proxy.observeNow(), cannotListServers: true, servers: [] });
  await host.advance(2_500);
  expect(balancer.drainStatus("web1")).toMatchObject({ state: "unknown", verdict: "unknown" });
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

test.for([false, true])(
  'does not report "out" while a config file that has not been loaded yet lists the node (restart: %s)',
  async (restarts) => {
    const harness = await createSyncedBalancer(["web1"], {}, false);
    const { file, host, proxy } = harness;
    harness.setMember("web2");
    await host.until("the reload has added web2", () => proxy.has("web2"));
    harness.setMember("web3");
    await host.until("the file lists web3", () => file.text?.includes("web3") === true);
    await host.advance(100);
    harness.balancer.execute({ kind: "pause" });
    if (restarts) await harness.crashAndRestart();
    harness.setMember("web3", { tag: ["state", "draining"] });
    await host.advance(10_000);
    expect(proxy.has("web3")).toBe(false);
    expect(harness.balancer.drainStatus("web3").state).toBe("draining");
    harness.balancer.execute({ kind: "resume" });
    await host.advance(1_000);
    expect(harness.balancer.drainStatus("web3").state).toBe("out");
  },
);

test("counts a replaced file until an observation that started after the write", () => {
  const tracker = createTracker();
  const server = { ...serving.servers[0], node: "web1" };
  const idle = { ...serving, servers: [] };
  tracker.recordExternalWrite([server]);
  const earlier = tracker.startObservation();
  tracker.recordWrite(draining);
  tracker.recordObservation(earlier, idle);
  expect(tracker.snapshot()?.mayBeAdded(server, false)).toBe(true);
  tracker.recordObservation(tracker.startObservation(), idle);
  expect(tracker.snapshot()?.mayBeAdded(server, false)).toBe(false);
});
