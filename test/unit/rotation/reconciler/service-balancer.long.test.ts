import { expect, test } from "vitest";
import { serviceMember, servicesBalancer } from "../../../support/lb/services.ts";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";

test("limits the reloads that a stream of new services causes", async () => {
  const { services, governor } = servicesBalancer({ max_services: 256 });
  const harness = await createSyncedBalancer(["web100"], { services, governor }, false);
  harness.proxy.reloads = [];
  for (let index = 1; index <= 240; index += 1) {
    harness.setMember(`s${index}`, serviceMember(`s${index}`, { role: `s${index}` }));
    await harness.host.advance(500);
  }
  const [first] = harness.proxy.reloads;
  // After the burst, one minute allows for five reloads at the rate that applies during a storm.
  expect(harness.proxy.reloads.filter((at) => at > first + 60_000).length).toBeLessThanOrEqual(6);
  await harness.host.until("in sync", () => harness.isInSync);
});
