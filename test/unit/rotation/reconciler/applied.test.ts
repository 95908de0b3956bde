import { expect, test } from "vitest";
import { createSyncedBalancer, VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

/** Virtual time to allow for an immediate change. View updates are coalesced for 5 ms. */
const immediateDelay = 10;

test('the first reconciliation emits an "applied" event that lists all nodes in rotation', async () => {
  const harness = new VirtualBalancer();
  for (const name of ["web1", "web2"]) harness.setMember(name);
  await harness.host.until("the balancer is in sync", () => harness.isInSync);
  expect(harness.appliedEvents.at(-1)).toMatchObject({
    kind: "applied",
    balancer: "edge",
    cause: "warm-up ended",
    nodes: ["web1", "web2"],
    count: 2,
    version: harness.status.version,
  });
});

test('an "applied" event includes the added node, the update method, the cause and the version', async () => {
  const harness = await createSyncedBalancer(["web1"]);
  harness.appliedEvents.length = 0;
  harness.setMember("web2");
  await harness.host.advance(immediateDelay);
  expect(harness.appliedEvents).toEqual([
    {
      kind: "applied",
      balancer: "edge",
      target: "command",
      way: "runtime",
      took: expect.any(Number),
      cause: "membership changed",
      nodes: ["web2"],
      count: 1,
      version: harness.status.applied,
    },
  ]);
  await harness.host.advance(120_000);
  expect(harness.appliedEvents).toHaveLength(1);
});

test('an "applied" event includes a failed node that was evicted before the reconciliation', async () => {
  const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
  harness.appliedEvents.length = 0;
  harness.setMember("web2", { status: "failed" });
  await harness.host.advance(immediateDelay);
  expect(harness.appliedEvents).toMatchObject([
    { way: "runtime", nodes: ["web2"], version: harness.status.version },
  ]);
});

test("a rejected config file emits one failure event with the reason, and a recovery event once it is accepted", async () => {
  const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
  harness.appliedEvents.length = 0;
  const good = harness.file.text;
  harness.file.text = `bad line\n${good}`;
  harness.setMember("web3", { status: "left" });
  await harness.host.advance(60_000);
  const failed = harness.appliedEvents.filter(({ failure }) => failure !== undefined);
  expect(failed).toHaveLength(1);
  expect(failed[0]?.version).toBeUndefined();
  expect(failed[0]?.failure).toContain(harness.status.reason ?? "nothing");
  harness.file.text = good;
  await harness.host.until("the balancer has recovered", () => harness.isInSync);
  expect(harness.appliedEvents.at(-1)).toMatchObject({ version: harness.status.version });
  expect(harness.appliedEvents.at(-1)?.failure).toBeUndefined();
});

test('an "applied" event names at most 16 nodes and counts the rest', async () => {
  const harness = await createSyncedBalancer(["web1"]);
  harness.appliedEvents.length = 0;
  for (let number = 10; number < 50; number += 1) harness.setMember(`web${number}`);
  await harness.host.advance(1_000);
  expect(Math.max(...harness.appliedEvents.map(({ nodes }) => nodes.length))).toBe(16);
  const all = harness.appliedEvents.reduce((sum, { count }) => sum + count, 0);
  expect(all).toBe(40);
});

test('emits no "applied" event during warm-up or in a dry run', async () => {
  const harness = new VirtualBalancer({ dryRun: true });
  harness.setMember("web1");
  await harness.host.advance(60_000);
  expect(harness.appliedEvents).toEqual([]);
});
