import type {
  balancerKeys,
  dampingKeys,
  governorKeys,
  guardKeys,
  poolKeys,
  probeKeys,
  proxyKeys,
  topKeys,
  virtualIpKeys,
} from "./config-keys.js";
import type { Fields } from "./decode.js";

// What each field means, its range and its default stand beside its key in the tables.

/** What the section `load_balancer`, or the file of `-lb`, says; with defaults and checked. */
export type LbConfig = Fields<typeof topKeys> & { readonly balancers: readonly BalancerConfig[] };

/** An address that one of several balancers has, elected by gossip. */
export type VirtualIpConfig = Fields<typeof virtualIpKeys>;

/** The address without its prefix. */
export function ipOf({ address }: Pick<VirtualIpConfig, "address">): string {
  return address.split("/")[0] ?? address;
}

/** One file of one proxy. */
export type BalancerConfig = Omit<Fields<typeof balancerKeys>, "name" | "pools"> & {
  readonly name: string;
  readonly proxy: ProxyConfig;
  readonly pools: readonly PoolConfig[];
};

export type ProxyKind = keyof typeof proxyKeys;
type ProxyOf<Kind extends ProxyKind> = Fields<(typeof proxyKeys)[Kind]> & { readonly kind: Kind };
export type HaproxyConfig = ProxyOf<"haproxy">;
export type NginxConfig = ProxyOf<"nginx">;
/** Any other program: a file is rendered, checked and loaded by commands. */
export type CommandConfig = ProxyOf<"command">;
export type ProxyConfig = HaproxyConfig | NginxConfig | CommandConfig;

export type PoolConfig = Omit<Fields<typeof poolKeys>, "name" | "probe"> & {
  readonly name: string;
  readonly probe: ProbeConfig | undefined;
};

export type ProbeConfig = Omit<Fields<typeof probeKeys>, "path" | "type"> & {
  /** undefined: a TCP connection is enough. */
  readonly path: string | undefined;
};

export type GovernorConfig = Fields<typeof governorKeys>;
export type GuardConfig = Fields<typeof guardKeys>;
export type DampingConfig = Fields<typeof dampingKeys>;
