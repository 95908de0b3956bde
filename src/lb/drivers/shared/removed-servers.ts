import { formatHostPort } from "../../../base/cluster/address.js";
import type { Millis } from "../../../base/units.js";
import type { BalancerConfig } from "../../config/config.js";
import { findPoolConfig } from "../../config/service-pools.js";
import { type DesiredState, getPoolAddressKey, type LiveServer } from "../../model/state.js";

/** Interval at which a removed server's connections are counted. */
export const drainPollInterval: Millis = 200;

/**
 * Selects the servers of an earlier config whose connections must be counted, for proxies whose
 * connections can be identified only by their destination address.
 *
 * An address that was removed from several pools is counted once, in an exclusive pool if there is
 * one. An address that another pool still serves is not counted, because its member is not stopping
 * and its connections may belong to that pool. A server without a member is not counted either,
 * because no drain depends on it. The old primary of an exclusive pool is the exception, because it
 * must receive no more writes.
 */
export function selectCountedServers<Server extends LiveServer>(
  candidates: readonly Server[],
  served: readonly LiveServer[],
  config: BalancerConfig,
): readonly Server[] {
  const getAddressKey = ({ ip, port }: LiveServer): string => formatHostPort(ip, port);
  const isPrimary = ({ pool, state }: Server) => state !== "maint" && isExclusivePool(config, pool);
  const primaries = new Map(candidates.filter(isPrimary).map((it) => [getPoolAddressKey(it), it]));
  const ready = served.filter(({ state }) => state === "ready");
  const taken = new Set([...ready, ...primaries.values()].map(getAddressKey));
  const counted = [...primaries.values()];
  for (const server of candidates) {
    if (server.node === undefined || taken.has(getAddressKey(server))) continue;
    taken.add(getAddressKey(server));
    counted.push(server);
  }
  return counted;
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
