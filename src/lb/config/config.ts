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
import type { DecodedKeys } from "./decode.js";

// What each field means, its range and its default stand beside its key in the tables.

/** What the section `load_balancer`, or the file of `-lb`, says; with defaults and checked. */
export type LbConfig = DecodedKeys<typeof topKeys> & {
  readonly balancers: readonly BalancerConfig[];
};

/** An address that one of several balancers has, elected by gossip. */
export type VirtualIpConfig = DecodedKeys<typeof virtualIpKeys>;

/** The address without its prefix. */
export function ipOf({ address }: Pick<VirtualIpConfig, "address">): string {
  return address.split("/")[0] ?? address;
}

/** One file of one proxy. */
export type BalancerConfig = Omit<DecodedKeys<typeof balancerKeys>, "name" | "pools"> & {
  readonly name: string;
  readonly proxy: ProxyConfig;
  readonly pools: readonly PoolConfig[];
};

export type ProxyKind = keyof typeof proxyKeys;
type ProxyOf<Kind extends ProxyKind> = DecodedKeys<(typeof proxyKeys)[Kind]> & {
  readonly kind: Kind;
};
export type HaproxyConfig = ProxyOf<"haproxy">;
export type NginxConfig = ProxyOf<"nginx">;
/** Any other program: a file is rendered, checked and loaded by commands. */
export type CommandConfig = ProxyOf<"command">;
export type ProxyConfig = HaproxyConfig | NginxConfig | CommandConfig;

export type PoolConfig = Omit<DecodedKeys<typeof poolKeys>, "name" | "probe"> & {
  readonly name: string;
  readonly probe: ProbeConfig | undefined;
};

export type ProbeConfig = Omit<DecodedKeys<typeof probeKeys>, "path" | "type"> & {
  /** undefined: a TCP connection is enough. */
  readonly path: string | undefined;
};

export type GovernorConfig = DecodedKeys<typeof governorKeys>;
export type GuardConfig = DecodedKeys<typeof guardKeys>;
export type DampingConfig = DecodedKeys<typeof dampingKeys>;
