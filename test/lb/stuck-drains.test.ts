import { expect, test } from "vitest";
import { seconds } from "../../src/base/units.js";
import { createSyncedBalancer } from "./support/virtual-balancer.js";

test("backs off while a connection cannot be closed, and still notices when it ends", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const { balancer, host, proxy } = harness;
  proxy.server("web2").inUse = 1;
  proxy.failures.set("close", "permission denied");
  harness.setMember("web2", { tag: ["state", "draining"] });
  await host.advance(seconds(60));
  const { passes } = harness.status.counters;
  await host.advance(seconds(60));
  expect(harness.status.counters.passes - passes).toBeLessThan(30);
  proxy.server("web2").inUse = 0;
  await host.advance(seconds(6));
  expect(balancer.drainStatus("web2").state).toBe("out");
});
