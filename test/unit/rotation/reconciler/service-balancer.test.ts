import { expect, test } from "vitest";
import { formatLbStatus } from "../../../../src/cli/lb/status-format.ts";
import { serviceMember, servicesBalancer } from "../../../support/lb/services.ts";
import {
  createSyncedBalancer,
  type VirtualBalancer,
} from "../../../support/lb/virtual-balancer.ts";

/** Creates a balancer with the pool `web` and services. Without `runtime`, every change reloads. */
function createBalancer(runtime: boolean, servicesKeys: object = {}): Promise<VirtualBalancer> {
  const { services, governor } = servicesBalancer(servicesKeys);
  return createSyncedBalancer(["web100"], { services, governor }, runtime);
}

function announce(harness: VirtualBalancer, name: string, tags: Record<string, string> = {}): void {
  harness.setMember(name, serviceMember(name, tags));
}

test("brings each new service online within a second of the previous reload", async () => {
  const harness = await createBalancer(false);
  for (const name of ["api1", "shop2", "www3"]) {
    announce(harness, name, { state: "starting" });
    await harness.host.advance(100);
    announce(harness, name);
    await harness.host.advance(1_100);
    expect(harness.proxy.ready).toContain(name);
  }
});

test("brings a configured pool back online within a second of the reload that emptied it", async () => {
  const harness = await createBalancer(false);
  harness.setMember("web100", { tag: ["state", "draining"] });
  await harness.host.until("the pool is empty", () => harness.proxy.ready.length === 0);
  harness.setMember("web101");
  await harness.host.advance(1_100);
  expect(harness.proxy.ready).toEqual(["web101"]);
});

test("applies reload_gap to another member of a service that is online", async () => {
  const harness = await createBalancer(false);
  announce(harness, "api1");
  await harness.host.advance(1_100);
  announce(harness, "api2");
  await harness.host.advance(2_000);
  expect(harness.proxy.ready).toEqual(["api1", "web100"]);
  await harness.host.until("api2 is served", () => harness.proxy.ready.includes("api2"));
});

test("reports the hosts of a service and its rejected claims", async () => {
  const harness = await createBalancer(true);
  announce(harness, "api1", { host: "example.org" });
  await harness.host.advance(1_000);
  expect(harness.status.pools.map(({ name, hosts }) => [name, hosts])).toEqual([
    ["web", undefined],
    ["gossipd_api", ["api.apps.test"]],
  ]);
  const text = formatLbStatus({ balancers: [harness.status] }, harness.host.wallClock(), 80);
  expect(text).toContain("pool gossipd_api (api.apps.test)");
  expect(text).toContain("rejected  api1 in services: tag host: example.org does not match");
  expect(harness.status.refused).toMatchObject([{ pool: "services", node: "api1" }]);
  expect(harness.proxy.ready).toEqual(["api1", "web100"]);
});

test("reports a service's member as missing until it is served, and as rejected if its service is", async () => {
  const harness = await createBalancer(true, { max_services: 1 });
  announce(harness, "api1");
  expect(harness.balancer.drainStatus("api1").missing).toBe(true);
  announce(harness, "shop2");
  await harness.host.advance(1_000);
  expect(harness.balancer.drainStatus("api1")).toMatchObject({ state: "serving" });
  expect(harness.balancer.drainStatus("api1")).not.toHaveProperty("missing");
  expect(harness.balancer.drainStatus("shop2")).toMatchObject({
    state: "out",
    verdict: "rejected",
    reason: expect.stringContaining("exceeds max_services"),
    missing: true,
  });
});

test("drains a service's member and closes its connections at the drain limit", async () => {
  const harness = await createBalancer(true, { drain_limit: "4s" });
  announce(harness, "api1");
  await harness.host.advance(1_000);
  harness.proxy.server("api1").inUse = 2;
  announce(harness, "api1", { state: "draining" });
  await harness.host.advance(3_000);
  expect(harness.balancer.drainStatus("api1")).toMatchObject({ state: "draining", inUse: 2 });
  await harness.host.advance(2_000);
  expect(harness.balancer.drainStatus("api1")).toMatchObject({ state: "out", closed: 2 });
});

test("closes the connections of a service that is retired while its last server drains", async () => {
  const harness = await createBalancer(false, { drain_limit: "4s" });
  announce(harness, "api1");
  await harness.host.advance(2_000);
  harness.proxy.server("api1").inUse = 1;
  harness.setMember("api1", { status: "left" });
  await harness.host.advance(2_000);
  harness.balancer.execute({ kind: "accept", pool: "gossipd_api" });
  expect(harness.proxy.oldServers.size).toBe(1);
  await harness.host.advance(5_000);
  expect(harness.proxy.oldServers.size).toBe(0);
});
