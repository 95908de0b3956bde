import { expect, test } from "vitest";
import { DrainDeadlines } from "../../../../src/rotation/reconciler/drain-deadlines.ts";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";

test.for([
  { keepsRequests: false, drainLimit: undefined, hasOnlyClients: false, closeAt: 6_000 },
  { keepsRequests: true, drainLimit: undefined, hasOnlyClients: false, closeAt: 3_600_100 },
  { keepsRequests: true, drainLimit: undefined, hasOnlyClients: true, closeAt: 6_000 },
  { keepsRequests: true, drainLimit: 20_000, hasOnlyClients: false, closeAt: 20_100 },
])(
  "closes at $closeAt ms with keepsRequests=$keepsRequests, drainLimit=$drainLimit and hasOnlyClients=$hasOnlyClients",
  ({ closeAt, drainLimit, hasOnlyClients, keepsRequests }) => {
    const deadlines = new DrainDeadlines();
    deadlines.request(0, { node: "web1", deadline: 6_000, keepsRequests });
    expect(deadlines.closeAt("web1", 100, { drainLimit }, hasOnlyClients)).toBe(closeAt);
  },
);

/** Returns a balancer that has been asked to keep the request of web2, which is stopping. */
async function startStop() {
  const harness = await createSyncedBalancer(["web1", "web2", "web3", "web4"]);
  const { balancer, host, proxy } = harness;
  proxy.server("web2").inUse = 1;
  harness.setMember("web2", { tag: ["state", "draining"] });
  await host.advance(100);
  const deadline = host.now() + 6_000;
  balancer.execute({ kind: "drain", node: "web2", deadline, keepsRequests: true });
  await host.advance(1_000);
  return harness;
}

test.for([
  ["keeps", "left", undefined],
  ["closes", "failed", 1],
] as const)("%s the request of a stopping member that has %s", async ([, status, closed]) => {
  const harness = await startStop();
  harness.setMember("web2", { status });
  await harness.host.advance(6_000);
  expect(harness.balancer.drainStatus("web2").closed).toBe(closed);
});

test("does not keep requests in the next drain of a member that has returned", async () => {
  const harness = await startStop();
  harness.setMember("web2", { tag: ["state", "ready"] });
  await harness.host.advance(10_000);
  harness.setMember("web2", { tag: ["state", "draining"] });
  await harness.host.advance(11_000);
  expect(harness.balancer.drainStatus("web2").closed).toBe(1);
});
