import { type Millis, seconds } from "../../base/units.js";
import type {
  balancerConfigSchema,
  configSchemaByProxyKind,
  flapDampingConfigSchema,
  healthCheckConfigSchema,
  lbTopLevelConfigSchema,
  poolConfigSchema,
  poolSafeguardConfigSchema,
  reloadThrottleConfigSchema,
  serviceRoutingConfigSchema,
  virtualIpConfigSchema,
} from "./config-keys.js";
import type { InferConfig } from "./decode.js";

// The description, range and default of each field are defined in config-keys.ts.

/**
 * The validated contents of the `load_balancer` section or the `-lb` file, with defaults applied.
 */
export type LbConfig = InferConfig<typeof lbTopLevelConfigSchema> & {
  readonly balancers: readonly BalancerConfig[];
};

/** Configuration of a virtual IP, whose holder the balancers elect through gossip. */
export type VirtualIpConfig = InferConfig<typeof virtualIpConfigSchema>;

/** Returns the virtual IP without its prefix length. */
export function stripPrefixLength({ address }: Pick<VirtualIpConfig, "address">): string {
  return address.split("/")[0] ?? address;
}

/** Configuration of one balancer, which manages one config file of one proxy. */
export type BalancerConfig = Omit<
  InferConfig<typeof balancerConfigSchema>,
  "name" | "pools" | "services"
> & {
  readonly name: string;
  readonly proxy: ProxyConfig;
  /** The configured pools, which exclude those of services. Empty if there is only `services`. */
  readonly pools: readonly PoolConfig[];
  readonly services?: ServicesConfig;
};

/** Configuration of the services that members announce with their tags. */
export type ServicesConfig = InferConfig<typeof serviceRoutingConfigSchema> & {
  /** The settings that the pools of all services share. Its selector matches all their members. */
  readonly pool: Omit<PoolConfig, "name">;
};

export type ProxyKind = keyof typeof configSchemaByProxyKind;
type ProxyConfigOfKind<Kind extends ProxyKind> = InferConfig<
  (typeof configSchemaByProxyKind)[Kind]
> & {
  readonly kind: Kind;
};
export type HaproxyConfig = ProxyConfigOfKind<"haproxy">;
export type NginxConfig = ProxyConfigOfKind<"nginx">;
/** Configuration of a generic proxy, whose file is validated and reloaded by external commands. */
export type GenericProxyConfig = ProxyConfigOfKind<"command">;
export type ProxyConfig = HaproxyConfig | NginxConfig | GenericProxyConfig;

export type PoolConfig = Omit<InferConfig<typeof poolConfigSchema>, "name" | "probe"> & {
  readonly name: string;
  readonly probe: HealthCheckConfig | undefined;
};

/** Returns how long a server may drain if no deadline was requested for it. */
export function getDrainLimit({ drainLimit }: PoolConfig): Millis {
  return drainLimit ?? seconds(10);
}

export type HealthCheckConfig = Omit<
  InferConfig<typeof healthCheckConfigSchema>,
  "path" | "type"
> & {
  /** Path of the HTTP check, or undefined for a TCP check. */
  readonly path: string | undefined;
};

export type ReloadThrottleConfig = InferConfig<typeof reloadThrottleConfigSchema>;
export type PoolSafeguardConfig = InferConfig<typeof poolSafeguardConfigSchema>;
export type FlapDampingConfig = InferConfig<typeof flapDampingConfigSchema>;
