import { normalizeIp } from "../../base/cluster/address.ts";
import { groupBy, indexBy } from "../../base/collections.ts";
import { servicePoolPrefix } from "../config/service-pools.ts";
import type { DesiredPool, DesiredServer, DesiredState } from "../model/desired-state.ts";
import { getAddressKey, type LiveServer } from "../model/live-state.ts";
import { isActive } from "../model/verdict.ts";

/** A live server that must receive no requests in the desired state. */
export interface Removal {
  readonly live: LiveServer;
  /** The member that owns the server, or undefined if it is not known. */
  readonly node: string | undefined;
  readonly pool: DesiredPool;
  /** The server's entry in the desired state, or undefined if it is no longer listed. */
  readonly desired: DesiredServer | undefined;
}

/**
 * Returns the unfinished removals: the live servers that are unwanted but still receive requests or
 * have connections. A server whose address is ready in the desired state is never included, even if
 * the proxy itself has drained it, and neither is a static server that stays in its block.
 */
export function listRemovals(state: DesiredState, servers: readonly LiveServer[]): Removal[] {
  const pools = new Map(state.pools.map((pool) => [pool.name, pool]));
  return [...groupBy(servers.filter(isActive), ({ pool }) => pool)].flatMap(([name, active]) => {
    // A service that no longer exists can still have live servers.
    const isService = state.services !== undefined && name.startsWith(servicePoolPrefix);
    if (!pools.has(name) && !isService) return [];
    const pool = pools.get(name) ?? { name, servers: [] };
    // Usually only a few servers are draining, so the rest of a large pool is not indexed.
    const ips = new Set(active.map(({ ip }) => ip));
    const byAddress = indexBy(
      pool.servers.filter(({ ip }) => ips.has(ip)),
      getAddressKey,
    );
    return active.flatMap((live) => {
      const desired = byAddress.get(getAddressKey(live));
      const isWanted = desired ? desired.admission === "ready" : mayBeStaticServer(live, pool);
      return isWanted ? [] : { live, node: live.node ?? desired?.node, pool, desired };
    });
  });
}

/** A static line that has a host name instead of an IP address can match any live address. */
function mayBeStaticServer(live: LiveServer, { staticServers = [] }: DesiredPool): boolean {
  if (live.node !== undefined) return false;
  return staticServers.some(
    ({ host = "", port = live.port }) =>
      port === live.port && (normalizeIp(host) ?? live.ip) === live.ip,
  );
}
