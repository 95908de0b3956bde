import { getAddressKey, type HaproxyServer } from "./haproxy-server.js";
import type { HaproxyPoolLayout } from "./observe.js";
import type { OldWorkerServer } from "./old-worker.js";
import { freeSlotAddress } from "./server-lines.js";

/** A server of one of our pools in an old worker. */
export interface PoolServer extends OldWorkerServer {
  readonly pool: string;
}

/** What is known about the servers of a worker that cannot list them. */
export interface ServerSnapshot {
  readonly servers: readonly HaproxyServer[];
  /**
   * False if the worker was never observed while it was serving. `servers` are then those that the
   * current worker had when the old one was first seen.
   */
  readonly isObserved: boolean;
}

type PoolBackend = Pick<HaproxyPoolLayout, "pool" | "backend">;

/** Returns the servers that belong to `pools`, which excludes free slots and unmanaged servers. */
export function selectPoolServers(
  servers: readonly OldWorkerServer[],
  pools: readonly HaproxyPoolLayout[],
): readonly PoolServer[] {
  return servers.flatMap((server) => {
    const { backend, name, ip, port } = server;
    if (ip === freeSlotAddress.ip && port === freeSlotAddress.port) return [];
    const siblings = pools.filter((pool) => pool.backend === backend);
    const hasLine = ({ lines }: HaproxyPoolLayout): boolean =>
      lines.some((line) => line.ip === ip && line.port === port);
    const owner = siblings.length > 1 ? siblings.find(hasLine) : undefined;
    return (owner === undefined ? siblings : [owner])
      .filter(({ statics, unmanaged }) => !unmanaged?.has(name) && !statics?.has(name))
      .map(({ pool }) => ({ ...server, pool }));
  });
}

/**
 * Returns the servers to track in a worker that cannot list them. If the worker was never observed,
 * it may also have sessions on any of the `current` worker's servers.
 *
 * Sockets do not show which backend a connection belongs to, so an address that another pool serves
 * is left out. The exception is a known former primary, which must receive no further writes.
 */
export function inferPoolServers(
  { servers, isObserved }: ServerSnapshot,
  current: readonly HaproxyServer[],
  pools: readonly PoolBackend[],
  isExclusive: (pool: string) => boolean,
): readonly PoolServer[] {
  const ready = new Set(current.filter(({ state }) => state === "ready").map(getAddressKey));
  const enabled = new Set(servers.filter(({ state }) => state !== "maint").map(getAddressKey));
  const byAddress = new Map<string, PoolServer>();
  for (const { pool, name, node, ip, port } of isObserved ? servers : [...current, ...servers]) {
    const backend = pools.find((layout) => layout.pool === pool)?.backend;
    if (node === undefined || backend === undefined) continue;
    const key = getAddressKey({ pool, ip, port });
    const isInMaintenance = !enabled.has(key);
    const isShared = pools.some(
      (other) => other.pool !== pool && ready.has(getAddressKey({ pool: other.pool, ip, port })),
    );
    if (isShared && (isInMaintenance || !isExclusive(pool))) continue;
    byAddress.set(key, { pool, backend, name, ip, port, isInMaintenance, isGuessed: !isObserved });
  }
  return [...byAddress.values()];
}
