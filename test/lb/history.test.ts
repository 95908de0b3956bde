import { expect, test } from "vitest";
import { type Millis, seconds } from "../../src/base/units.js";
import { seeds } from "../support/seeds.js";
import { ChaosScenario } from "./support/chaos-scenario.js";
import { isValidConfig } from "./support/fake-proxy.js";
import { createSyncedBalancer } from "./support/virtual-balancer.js";

/**
 * Maximum time for which a removed server may receive requests with the runtime API, in the absence
 * of faults.
 */
const runtimeRemovalBound: Millis = 100;

/**
 * Maximum time for which a removed server may receive requests when changes need throttled reloads.
 */
const reloadRemovalBound: Millis = seconds(13);

/**
 * Members that never change, so that the pool is never empty. The panic threshold is tested
 * elsewhere.
 */
const stableMembers = ["web1", "web2", "web3"];

test.for(
  seeds(6).flatMap((seed) => [
    { seed, runtime: true },
    { seed, runtime: false },
  ]),
)(
  "converges after 500 random steps and removes departed servers in time (SEED=$seed, runtime $runtime)",
  async ({ seed, runtime }) => {
    const harness = await createSyncedBalancer(stableMembers, {}, runtime);
    const history = new ChaosScenario(
      harness,
      seed,
      runtime ? runtimeRemovalBound : reloadRemovalBound,
    );
    for (let step = 0; step < 500; step += 1) await history.step();
    await history.finish();
    expect(harness.status.reason).toBeNull();
    const served = harness.proxy.servers.filter(({ state }) => state === "ready");
    expect(served.map(({ node, ip }) => `${node} ${ip}`).sort()).toEqual(history.expected);
    expect(harness.file.history.every(isValidConfig)).toBe(true);
    expect(harness.isInSync).toBe(true);
  },
);
