import type { Millis } from "../base/units.js";
import type { BalancerConfig } from "./config/config.js";
import { findPoolConfig } from "./config/service-pools.js";
import { type DesiredState, getAddressKey, type LiveServer } from "./model.js";

/** Interval at which a removed server's connections are counted. */
export const drainPollInterval: Millis = 200;

/**
 * Selects the removed servers whose connections must be counted. This is for proxies whose
 * connections can be identified only by their destination address.
 *
 * An address that was removed from several pools is counted once, in an exclusive pool if there is
 * one. An address that another pool still serves is not counted, because its member is not stopping
 * and its connections may belong to that pool. A server without a member is not counted either,
 * because no drain depends on it. The old primary of an exclusive pool is the exception, because it
 * must receive no more writes.
 */
export function selectCountedServers(
  candidates: readonly LiveServer[],
  served: readonly LiveServer[],
  config: BalancerConfig,
): readonly LiveServer[] {
  const servedKeys = new Set(served.map(getAddressKey));
  const servedAddresses = new Set(served.map(({ name }) => name));
  const byAddress = new Map<string, LiveServer>();
  for (const server of candidates) {
    if (servedKeys.has(getAddressKey(server))) continue;
    const { name, node, pool } = server;
    const isAwaited = node !== undefined && !servedAddresses.has(name);
    if (isExclusivePool(config, pool) || (isAwaited && !byAddress.has(name)))
      byAddress.set(name, server);
  }
  return [...byAddress.values()];
}

export function isExclusivePool(config: BalancerConfig, pool: string): boolean {
  return findPoolConfig(config, pool)?.exclusive !== undefined;
}

/** Whether a server was removed from rotation because it failed, rather than for a drain. */
export function isServerDown(desired: DesiredState | undefined, server: LiveServer): boolean {
  const wanted = desired?.pools.find(({ name }) => name === server.pool)?.servers ?? [];
  return wanted.some(
    ({ admission, ip, port }) => admission === "out" && ip === server.ip && port === server.port,
  );
}

/** Returns the {@link ProxyPlan.waits} for the removed servers in an observation. */
export function describeDrainingServers(servers: readonly LiveServer[]): readonly string[] {
  return servers
    .filter(({ state }) => state === "drain")
    .map(({ pool, name, node, inUse }) => {
      const open = inUse === 1 ? "1 connection is open" : `${inUse} connections are open`;
      return `${pool}/${node ?? name}: ${inUse === 0 ? "requests may be in flight" : open}`;
    });
}
