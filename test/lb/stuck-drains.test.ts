import { expect, test } from "vitest";
import { seconds } from "../../src/base/units.js";
import type { DesiredState, LiveServer } from "../../src/lb/model/state.js";
import { DrainTracker } from "../../src/lb/reconciler/drain-tracker.js";
import { createMemoryStore } from "./support/samples.js";
import { createSyncedBalancer } from "./support/virtual-balancer.js";

test("backs off while a connection cannot be closed, and still detects when it closes", async () => {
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

test("does not count a server that only old workers use as a reason for an urgent reload", () => {
  const servers = [false, true].map(
    (isOnlyInOldWorkers, index): LiveServer => ({
      ...{ pool: "web", name: `s0${index}`, node: `web${index}`, ip: `10.0.0.${index}`, port: 80 },
      ...{ weight: 1, state: "drain", up: true, inUse: 1, isOnlyInOldWorkers },
    }),
  );
  const pools = [{ name: "web", servers: [] }];
  const desired: DesiredState = { pools, version: "", refused: [], holds: [], frozen: false };
  const tracker = new DrainTracker(createMemoryStore());
  const observed = { error: undefined, process: "1@", servers, oldWorkers: 1 };
  tracker.recordObservation(tracker.startObservation(), observed);
  expect(tracker.listPendingRemovals(desired, true)).toEqual(["web0"]);
});
