import { parseIp } from "../../base/cluster/address.js";

/** An IPv4 network. `base` is the network address as a number. */
export interface Ipv4Network {
  readonly base: number;
  readonly prefix: number;
}

/**
 * Parses CIDR notation such as `172.31.72.100/24` into the enclosing network. Returns undefined
 * unless it is valid IPv4.
 */
export function parseIpv4Network(text: string): Ipv4Network | undefined {
  const [address = "", length = "", ...extra] = text.split("/");
  const ip = parseIp(address);
  if (ip?.length !== 4 || extra.length > 0 || !/^\d{1,2}$/.test(length)) return undefined;
  const prefix = Number(length);
  if (prefix < 1 || prefix > 32) return undefined;
  const number = ip.reduce((sum, byte) => sum * 256 + byte, 0);
  return { base: number - (number % 2 ** (32 - prefix)), prefix };
}

export function isInNetwork(ip: string, { base, prefix }: Ipv4Network): boolean {
  return parseIpv4Network(`${ip}/${prefix}`)?.base === base;
}
