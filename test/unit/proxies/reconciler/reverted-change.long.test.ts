import { describe, expect, test } from "vitest";
import type { Millis } from "../../../../src/base/units.ts";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";

// A version is a hash of the desired state, so reverting a change restores the version that the
// proxy was last confirmed to serve, although the change may have reached the file or the proxy.

/** Duration of each proxy operation, which lets the revert arrive in the middle of any of them. */
const operationTime: Millis = 10;

/** Time from the change until well after its reconciliation has finished. */
const sweepTime: Millis = 400;

describe.for([
  { method: "the runtime API", runtime: true },
  { method: "reloads", runtime: false },
])("a change that is reverted during an update through $method", ({ runtime }) => {
  test.for([
    { original: "ready", changed: "draining", ready: ["web1", "web2"] },
    { original: "draining", changed: "ready", ready: ["web1"] },
  ])("restores the $original state before it reports the version as applied", async (row) => {
    for (let delay = 0; delay <= sweepTime; delay += operationTime / 2) {
      const harness = await createSyncedBalancer(["web1", "web2"], {}, runtime);
      const { file, host, proxy } = harness;
      const setState = (state: string) => harness.setMember("web2", { tag: ["state", state] });
      setState(row.original);
      await host.advance(60_000);
      const originalText = file.text;
      const { version } = harness.status;
      for (const method of ["observe", "render", "perform", "reload"] as const)
        proxy.delays.set(method, operationTime);

      setState(row.changed);
      await host.advance(delay);
      setState(row.original);
      const message = `reverted after ${delay} ms`;
      await host.advance(operationTime);
      await host.until("the version is applied", () => harness.status.applied === version);
      expect(proxy.ready, message).toEqual(row.ready);
      await host.advance(60_000);
      expect(proxy.ready, message).toEqual(row.ready);
      expect(file.text, message).toBe(originalText);
    }
  });
});
