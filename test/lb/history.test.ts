import { expect, test } from "vitest";
import { type Millis, seconds } from "../../src/base/units.js";
import { seeds } from "../support/seeds.js";
import { isValid } from "./support/fake-proxy.js";
import { History } from "./support/history.js";
import { servingBalancer } from "./support/virtual-balancer.js";

/**
 * Maximum time for which a removed server may receive requests with the runtime API, in the absence
 * of faults.
 */
const promptly: Millis = 100;

/**
 * Maximum time for which a removed server may receive requests when changes need throttled reloads.
 */
const byReload: Millis = seconds(13);

/**
 * Members that never change, so that the pool is never empty. The panic threshold is tested
 * elsewhere.
 */
const steady = ["web1", "web2", "web3"];

test.for(
  seeds(6).flatMap((seed) => [
    { seed, runtime: true },
    { seed, runtime: false },
  ]),
)(
  "converges after 500 random steps and removes departed servers in time (SEED=$seed, runtime $runtime)",
  async ({ seed, runtime }) => {
    const world = await servingBalancer(steady, {}, runtime);
    const history = new History(world, seed, runtime ? promptly : byReload);
    for (let step = 0; step < 500; step += 1) await history.step();
    await history.end();
    expect(world.status.reason).toBeNull();
    const served = world.proxy.servers.filter(({ state }) => state === "ready");
    expect(served.map(({ node, ip }) => `${node} ${ip}`).sort()).toEqual(history.expected);
    expect(world.file.history.every(isValid)).toBe(true);
    expect(world.isInStep).toBe(true);
  },
);
