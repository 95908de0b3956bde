import { weakMemoize } from "../../base/collections.ts";
import { matchesSelector } from "../model/selector.ts";
import type { BalancerConfig, PoolConfig, ServicesConfig } from "./config.ts";

/**
 * Prefix of the pool of each service, which is also the name of its backend or upstream. A host name
 * cannot contain "_", so no tag can make a pool shadow a host or one of the operator's own names.
 */
export const servicePoolPrefix = "gossipd_";

/** Returns the name of a service's pool. */
export function getServicePoolName(service: string): string {
  return `${servicePoolPrefix}${service}`;
}

/** Returns the service that `pool` belongs to, or undefined if it is not the pool of a service. */
export function getServiceName(
  { services }: Pick<BalancerConfig, "services">,
  pool: string,
): string | undefined {
  const isService = services !== undefined && pool.startsWith(servicePoolPrefix);
  return isService ? pool.slice(servicePoolPrefix.length) : undefined;
}

/** Returns the settings of a service's pool, whose selector matches only that service's members. */
export function createServicePoolConfig(
  { nameTag, pool }: ServicesConfig,
  service: string,
): PoolConfig {
  const { terms, text } = pool.select;
  const nameTerm = `${nameTag}=${service}`;
  const select = {
    terms: [...terms, { tag: nameTag, values: new Set([service]), negated: false }],
    text: terms.length === 0 ? nameTerm : `${text},${nameTerm}`,
  };
  return { ...pool, name: getServicePoolName(service), select };
}

/** Returns the settings of the configured pools, and those that the pools of all services share. */
export function listPoolSettings({
  pools,
  services,
}: Pick<BalancerConfig, "pools" | "services">): readonly Omit<PoolConfig, "name">[] {
  return services === undefined ? pools : [...pools, services.pool];
}

/** A pool whose selector matches a member. A service's pool does not have to exist. */
interface MatchingPool {
  readonly name: string;
  readonly settings: Omit<PoolConfig, "name">;
}

/**
 * Returns a function that lists the pools that a member's tags match. Tags are immutable, so only those
 * of a changed member are compared with every selector.
 */
export const getPoolMatcher = weakMemoize(
  ({ pools, services }: Pick<BalancerConfig, "pools" | "services">) =>
    weakMemoize((tags: ReadonlyMap<string, string>): readonly MatchingPool[] => {
      const all: MatchingPool[] = pools.map((settings) => ({ name: settings.name, settings }));
      if (services !== undefined) {
        const name = getServicePoolName(tags.get(services.nameTag) ?? "");
        all.push({ name, settings: services.pool });
      }
      // Unlike `filter`, `slice` returns an array without spare capacity, and one is kept per member.
      return all.filter(({ settings }) => matchesSelector(settings.select, tags)).slice();
    }),
);

/**
 * Returns the settings of a configured pool or of a service's pool. The service does not have to
 * exist, because servers can still be draining after it has been retired.
 */
export function findPoolConfig(
  config: Pick<BalancerConfig, "pools" | "services">,
  pool: string,
): PoolConfig | undefined {
  const service = getServiceName(config, pool);
  if (config.services === undefined || service === undefined)
    return indexPools(config.pools).get(pool);
  return createServicePoolConfig(config.services, service);
}

const indexPools = weakMemoize(
  (pools: readonly PoolConfig[]) => new Map(pools.map((pool) => [pool.name, pool])),
);
