import { handlerBalancerName } from "../../base/cluster/pool-handlers.ts";
import { OperatorError, withErrorPrefix } from "../../base/errors.ts";
import { parseSelector } from "../model/selector.ts";
import type { BalancerConfig, HandlerPoolTraits, LbConfig } from "./config.ts";
import { decodeFilelessConfig, derivePoolName } from "./config-file.ts";
import { defaultLinger, serverLimit } from "./config-keys.ts";

const traits: HandlerPoolTraits = {
  selectorFlag: "-handler-pool",
  // Scripts often have the service's port built in.
  isPortOptional: true,
  // Scripts receive all tags, as in Serf.
  keepsAllTags: true,
  hasFixedLimit: true,
  // There is no proxy configuration that names the protocol.
  detectsProtocol: true,
  // The proxy's servers cannot be read back, and the first list removes those that it omits.
  assumesServersInProxy: true,
  // Scripts expect every departure, as in Serf.
  removesCrashedServers: true,
  // Scripts can maintain one backend for each service.
  hasServices: true,
  // The panic threshold, which limits damping in other pools, is only one server here.
  dampingKeepShare: 0.5,
};

/**
 * Returns `config` with the balancer for `-handler-pool`. `stateDir` applies only if there is no
 * `config`, and may be empty. Throws OperatorError.
 */
export function addHandlerPool(
  config: LbConfig | undefined,
  selector: string,
  stateDir: string,
): LbConfig {
  if (config?.balancers.some(({ name }) => name === handlerBalancerName)) {
    throw new OperatorError(
      `the balancer name "${handlerBalancerName}" is reserved when -handler-pool is set; rename that balancer`,
    );
  }
  const select = withErrorPrefix("-handler-pool (handler_pool)", () => parseSelector(selector));
  const keys = {
    name: handlerBalancerName,
    pools: [
      {
        name: derivePoolName(select) ?? "members",
        members: selector,
        include_self: true,
        max_servers: serverLimit,
      },
    ],
    // Each group of scripts batches the changes that arrive while it is busy.
    governor: { quiet: "0s" },
    // Handlers expect a departure for every member. Only the last failed servers are held.
    guard: { allow_empty: true, keep_share: 0 },
  };
  const hasOtherBalancers = config !== undefined;
  const proxy = { kind: "handlers", linger: defaultLinger, hasOtherBalancers } as const;
  const defaults = decodeFilelessConfig(keys, proxy, "-handler-pool");
  const added = defaults.balancers.map(
    (balancer): BalancerConfig => ({
      ...balancer,
      pools: balancer.pools.map((pool) => ({ ...pool, ...traits })),
    }),
  );
  if (config === undefined) return { ...defaults, stateDir, balancers: added };
  return { ...config, balancers: [...config.balancers, ...added] };
}
