import type {
  balancerKeys,
  flapDampingKeys,
  healthCheckKeys,
  keysByProxyKind,
  lbTopLevelKeys,
  poolKeys,
  poolSafeguardKeys,
  reloadThrottleKeys,
  virtualIpKeys,
} from "./config-keys.js";
import type { DecodedKeys } from "./decode.js";

// The description, range and default of each field are defined in config-keys.ts.

/**
 * The validated contents of the `load_balancer` section or the `-lb` file, with defaults applied.
 */
export type LbConfig = DecodedKeys<typeof lbTopLevelKeys> & {
  readonly balancers: readonly BalancerConfig[];
};

/** Configuration of a virtual IP, whose holder the balancers elect through gossip. */
export type VirtualIpConfig = DecodedKeys<typeof virtualIpKeys>;

/** Returns the virtual IP without its prefix length. */
export function stripPrefixLength({ address }: Pick<VirtualIpConfig, "address">): string {
  return address.split("/")[0] ?? address;
}

/** Configuration of one balancer, which manages one config file of one proxy. */
export type BalancerConfig = Omit<DecodedKeys<typeof balancerKeys>, "name" | "pools"> & {
  readonly name: string;
  readonly proxy: ProxyConfig;
  readonly pools: readonly PoolConfig[];
};

export type ProxyKind = keyof typeof keysByProxyKind;
type ProxyConfigOfKind<Kind extends ProxyKind> = DecodedKeys<(typeof keysByProxyKind)[Kind]> & {
  readonly kind: Kind;
};
export type HaproxyConfig = ProxyConfigOfKind<"haproxy">;
export type NginxConfig = ProxyConfigOfKind<"nginx">;
/** Configuration of a generic proxy, whose file is validated and reloaded by external commands. */
export type CommandProxyConfig = ProxyConfigOfKind<"command">;
export type ProxyConfig = HaproxyConfig | NginxConfig | CommandProxyConfig;

export type PoolConfig = Omit<DecodedKeys<typeof poolKeys>, "name" | "probe"> & {
  readonly name: string;
  readonly probe: HealthCheckConfig | undefined;
};

export type HealthCheckConfig = Omit<DecodedKeys<typeof healthCheckKeys>, "path" | "type"> & {
  /** Path of the HTTP check, or undefined for a TCP check. */
  readonly path: string | undefined;
};

export type ReloadThrottleConfig = DecodedKeys<typeof reloadThrottleKeys>;
export type PoolSafeguardConfig = DecodedKeys<typeof poolSafeguardKeys>;
export type FlapDampingConfig = DecodedKeys<typeof flapDampingKeys>;
