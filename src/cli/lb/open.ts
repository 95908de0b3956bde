import type { Log } from "../../base/log.js";
import { longestTimer, type Millis } from "../../base/units.js";
import type { LbConfig } from "../../lb/config/config.js";
import type { LbHost } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";

/** The clocks and timers of this process. */
export const processClock: Pick<LbHost, "after" | "now" | "wallClock"> = {
  now: () => performance.now(),
  wallClock: () => new Date().toISOString(),
  after: (delay, run) => {
    const timer = setTimeout(run, Math.min(Math.max(0, delay), longestTimer));
    return () => clearTimeout(timer);
  },
};

/** As {@link LoadBalancer.open}; its code is loaded only now. */
export async function openBalancer(
  config: LbConfig,
  log: Log,
  purpose: "keep" | "look",
  patience: Millis = 0,
  more: Pick<LbHost, "claim"> = {},
): Promise<LoadBalancer> {
  const { LoadBalancer } = await import("../../lb/load-balancer.js");
  return await LoadBalancer.open(config, { log, ...processClock, ...more }, purpose, patience);
}
