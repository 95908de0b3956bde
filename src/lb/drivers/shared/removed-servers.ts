import type { BalancerConfig } from "../../config/config.js";
import { findPoolConfig } from "../../config/service-pools.js";
import {
  type DesiredState,
  getAddressKey,
  getPoolAddressKey,
  type LiveServer,
} from "../../model/state.js";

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
