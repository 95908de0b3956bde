import type { BalancerConfig } from "../config/config.ts";
import { findPoolConfig } from "../config/service-pools.ts";
import { getBalancerTraits } from "../model/balancer-traits.ts";
import type { DesiredState } from "../model/desired-state.ts";
import { getAddressKey, getPoolAddressKey, type LiveServer } from "../model/live-state.ts";
import type { CloseScope, WorkerServer } from "./old-worker.ts";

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

/**
 * Whether the proxy may reach a removed server at other ports of its IP address, because a script or a
 * template writes the configuration. Those ports are left to any `listed` server at the same address.
 * A former primary is exempt, because fencing it would cut the connections of unrelated services.
 */
export function mayUseOtherPorts(
  config: BalancerConfig,
  { ip, pool, port }: WorkerServer,
  listed: readonly LiveServer[],
): boolean {
  if (getBalancerTraits(config.proxy.kind).knowsProxy && config.template === undefined)
    return false;
  return !isExclusivePool(config, pool) && !listed.some((it) => it.ip === ip && it.port !== port);
}

export function isExclusivePool(config: BalancerConfig, pool: string): boolean {
  return findPoolConfig(config, pool)?.exclusive !== undefined;
}

/** Returns how far to go to keep a proxy's workers from using a server that is out of rotation. */
export function selectCloseScope(
  config: BalancerConfig,
  desired: DesiredState | undefined,
  { pool, ip, port }: LiveServer,
): CloseScope {
  // Disconnecting a worker's other clients is justified only to prevent writes to an old primary.
  if (isExclusivePool(config, pool)) return "worker";
  const wanted = desired?.pools.find(({ name }) => name === pool)?.servers ?? [];
  const isDown = wanted.some((it) => it.admission === "out" && it.ip === ip && it.port === port);
  // Requests to a failed server are refused anyway, so the workers can keep their clients.
  return isDown ? "connections" : "clients";
}

/**
 * Returns a function that finds a server's member by address. This is needed because lines from a
 * template or from the operator do not always name their member, and a line may have been removed.
 */
export function createMemberAssigner(
  desired: DesiredState | undefined,
): <Server extends LiveServer>(server: Server) => Server {
  const nodes = new Map(
    desired?.pools.flatMap(({ name: pool, servers }) =>
      servers.map(({ ip, port, node }) => [getPoolAddressKey({ pool, ip, port }), node] as const),
    ),
  );
  return (server) => ({ ...server, node: server.node ?? nodes.get(getPoolAddressKey(server)) });
}
