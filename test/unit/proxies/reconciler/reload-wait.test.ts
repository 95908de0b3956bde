import { expect, test } from "vitest";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";

/** Returns a balancer that needs reloads, and whose driver asks them to wait until `release`. */
async function createWaitingBalancer() {
  const harness = await createSyncedBalancer(["web1", "web2"], {}, false);
  const { proxy } = harness;
  const plan = proxy.plan.bind(proxy);
  proxy.plan = (...args) => ({ ...plan(...args), reloadWaitsFor: "the peers" });
  proxy.reloads = [];
  return { harness, proxy, release: () => Object.assign(proxy, { plan }) };
}

test("delays the reload that adds a server for as long as the driver asks", async () => {
  const { harness, proxy, release } = await createWaitingBalancer();
  harness.setMember("web3");
  await harness.host.advance(10_000);
  expect(proxy.reloads).toEqual([]);
  release();
  await harness.host.advance(1_000);
  expect(proxy.reloads).toHaveLength(1);
  expect(harness.isInSync).toBe(true);
});

test("removes a failed server although the driver asks reloads to wait", async () => {
  const { harness, proxy } = await createWaitingBalancer();
  harness.setMember("web2", { status: "failed" });
  await harness.host.advance(1_000);
  expect(proxy.reloads).toHaveLength(1);
});
