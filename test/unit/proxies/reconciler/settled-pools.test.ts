import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseSelector } from "../../../../src/rotation/model/selector.ts";
import { member } from "../../../support/lb/policy.ts";
import { sampleBalancer } from "../../../support/lb/samples.ts";
import { settleTime, VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";
import { sampleSize } from "../../../support/seeds.ts";

/** With this many further servers, all pools are read every 2 s instead of in every observation. */
const largePoolSize = 200;

const pools = ["web", "api", "bulk"].map((name) => ({
  ...sampleBalancer().pools[0],
  name,
  select: parseSelector(`role=${name}`),
}));

/** Returns a synced balancer with web1 to web3, api4 to api6, and `bulkSize` servers in a third pool. */
async function startBalancer(bulkSize = largePoolSize): Promise<VirtualBalancer> {
  const harness = new VirtualBalancer({ pools });
  harness.bystanders = Array.from({ length: bulkSize }, (_, index) =>
    member(`bulk${index}`, { ip: `10.1.0.${index + 1}`, tags: { role: "bulk" } }),
  );
  for (const name of ["web1", "web2", "web3"]) harness.setMember(name);
  for (const name of ["api4", "api5", "api6"]) harness.setMember(name, { tag: ["role", "api"] });
  await harness.host.advance(settleTime);
  await harness.host.until("in sync", () => harness.isInSync);
  harness.proxy.skippedPools.length = 0;
  return harness;
}

function setState(harness: VirtualBalancer, node: string, state: string): void {
  harness.setMember(node, { tag: ["state", state] });
}

test.for([
  { bulkSize: largePoolSize, skipped: "api,bulk" },
  { bulkSize: 10, skipped: "" },
])(
  "a leave beside $bulkSize other servers is applied without reading the pools [$skipped]",
  async ({ bulkSize, skipped }) => {
    const harness = await startBalancer(bulkSize);
    harness.setMember("web1", { status: "left" });
    await harness.host.until("web1 is gone", () => !harness.proxy.has("web1") && harness.isInSync);
    expect(new Set(harness.proxy.skippedPools.map(String))).toEqual(new Set([skipped]));
  },
);

test("keeps reading a pool with a drained server, which sticky clients may still reach", async () => {
  const harness = await startBalancer();
  setState(harness, "api4", "draining");
  await harness.host.until("in sync", () => harness.isInSync);
  harness.proxy.skippedPools.length = 0;
  harness.setMember("web1", { status: "left" });
  await harness.host.until("web1 is gone", () => !harness.proxy.has("web1"));
  expect(harness.proxy.skippedPools).toContainEqual(["bulk"]);
  expect(harness.proxy.skippedPools.flat()).not.toContain("api");
});

test("removes a server whose pool changes while an observation is skipping it, in the same eviction", async () => {
  const harness = await startBalancer();
  harness.proxy.delays.set("observe", 10);
  setState(harness, "web1", "draining");
  await harness.host.advance(6);
  setState(harness, "api4", "draining");
  await harness.host.until("web1 is drained", () => !harness.proxy.ready.includes("web1"));
  expect(harness.proxy.ready).not.toContain("api4");
});

test("repairs drift in a settled pool although another pool keeps changing", async () => {
  const harness = await startBalancer();
  harness.proxy.server("api4").state = "maint";
  for (let change = 0; change < 12; change += 1) {
    setState(harness, "web1", change % 2 === 0 ? "draining" : "ready");
    await harness.host.advance(250);
  }
  expect(harness.proxy.ready).toContain("api4");
});

test("lb apply repairs drift in a settled pool at once", async () => {
  const harness = await startBalancer();
  harness.proxy.server("api4").state = "maint";
  harness.balancer.execute({ kind: "apply" });
  await harness.host.advance(500);
  expect(harness.proxy.ready).toContain("api4");
});

test("serves exactly the ready members whenever it reports a sequence of quick changes as applied", async () => {
  const change = fc.record({
    node: fc.constantFrom("web1", "web2", "api4", "api5"),
    state: fc.constantFrom("ready", "draining"),
    // Observations and steps take 4 ms each, so the changes fall before, within and after them.
    pause: fc.constantFrom(0, 3, 7, 12, 20, 60, 150),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(change, { minLength: 4, maxLength: 10 }), async (changes) => {
      const harness = await startBalancer();
      harness.proxy.delays.set("observe", 4).set("perform", 4);
      for (const { node, pause, state } of changes) {
        setState(harness, node, state);
        await harness.host.advance(pause);
      }
      await harness.host.until("in sync", () => harness.isInSync);
      const ready = [...harness.members.values()].filter(
        (it) => it.tags.get("state") !== "draining",
      );
      expect(harness.proxy.ready.filter((node) => !node.startsWith("bulk"))).toEqual(
        ready.map(({ name }) => name).sort(),
      );
    }),
    { numRuns: sampleSize(25) },
  );
});
