import { type Millis, seconds } from "../../base/units.ts";
import type {
  balancerConfigSchema,
  configSchemaByProxyKind,
  lbTopLevelConfigSchema,
  poolConfigSchema,
} from "./config-keys.ts";
import type { InferConfig } from "./decode.ts";

// The description, range and default of each field are defined in config-keys.ts.

/**
 * The validated contents of the `load_balancer` section or the `-lb` file, with defaults applied.
 */
export type LbConfig = InferConfig<typeof lbTopLevelConfigSchema> & {
  readonly balancers: readonly BalancerConfig[];
};

/** Configuration of a virtual IP, whose holder the balancers elect through gossip. */
export type VirtualIpConfig = NonNullable<LbConfig["virtualIp"]>;

/** Returns the virtual IP without its prefix length. */
export function stripPrefixLength({ address }: Pick<VirtualIpConfig, "address">): string {
  return address.split("/")[0] ?? address;
}

/** Configuration of one balancer, which manages one config file of one proxy. */
export type BalancerConfig = Omit<InferConfig<typeof balancerConfigSchema>, "name" | "pools"> & {
  readonly name: string;
  readonly proxy: ProxyConfig;
  /** The configured pools, which exclude those of services. Empty if there is only `services`. */
  readonly pools: readonly PoolConfig[];
};

/** Configuration of the services that members announce with their tags. */
export type ServicesConfig = NonNullable<BalancerConfig["services"]>;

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
/** The proxy of `-handler-pool`, which the agent's event handlers manage. */
export type HandlerProxyConfig = Pick<GenericProxyConfig, "linger"> & {
  readonly kind: "handlers";
  /** Whether the agent has other balancers, whose reloads look like those of the scripts. */
  readonly hasOtherBalancers: boolean;
};
export type ProxyConfig = HaproxyConfig | NginxConfig | GenericProxyConfig | HandlerProxyConfig;

export type PoolConfig = InferConfig<typeof poolConfigSchema> &
  Partial<HandlerPoolTraits> & { readonly name: string };

/** How the pool of `-handler-pool` differs from a configured one. `lb.json` has no keys for these. */
export interface HandlerPoolTraits {
  /** The flag that has the selector, for messages. */
  readonly selectorFlag: string;
  /** A member without a port tag is accepted, is identified by its gossip port and is not checked. */
  readonly isPortOptional: true;
  /** A server keeps the tags that would be unsafe in a proxy's configuration file. */
  readonly keepsAllTags: true;
  /** The operator cannot change `maxServers`. */
  readonly hasFixedLimit: true;
  /** The first check passes if the server accepts a connection, and selects the kind of later ones. */
  readonly detectsProtocol: true;
  /** After the warm-up, a server counts as being in rotation until its first check has a result. */
  readonly assumesServersInProxy: true;
  /** The server of a crashed member is removed even if it is the last, or if the agent is isolated. */
  readonly removesCrashedServers: true;
  /** The pool is divided into services, as `groupByService` describes. Without this, it is one service. */
  readonly hasServices: true;
  /** The fraction of each service's servers that flap damping leaves in rotation. */
  readonly dampingKeepShare: number;
}

/** Returns false if a server with these tags has no port that can be checked or monitored. */
export function hasServicePort(
  { isPortOptional, portTag }: Pick<PoolConfig, "isPortOptional" | "portTag">,
  tags: ReadonlyMap<string, string>,
): boolean {
  return !isPortOptional || tags.has(portTag);
}

/** Returns the health check for a member or its server, or undefined if it is not checked. */
export function getHealthCheck(
  pool: Pick<PoolConfig, "isPortOptional" | "portTag" | "probe">,
  { tags }: { readonly tags: ReadonlyMap<string, string> },
): HealthCheckConfig | undefined {
  return hasServicePort(pool, tags) ? pool.probe : undefined;
}

/** Returns how long a server may drain if no deadline was requested for it. */
export function getDrainLimit({ drainLimit }: PoolConfig): Millis {
  return drainLimit ?? seconds(10);
}

/** The settings of a health check. `path` is undefined for a TCP check. */
export type HealthCheckConfig = NonNullable<PoolConfig["probe"]>;

export type ReloadThrottleConfig = BalancerConfig["governor"];
export type PoolSafeguardConfig = BalancerConfig["guard"];
export type FlapDampingConfig = NonNullable<BalancerConfig["damping"]>;
