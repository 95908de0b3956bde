import { parseIp } from "../base/address.js";

/** A network of IPv4: its lowest address as a number. */
export interface Ipv4Network {
  readonly base: number;
  readonly prefix: number;
}

/** Reads `172.31.72.100/24` as the network around that address; undefined if it is none of IPv4. */
export function parseNetwork(text: string): Ipv4Network | undefined {
  const [address = "", length = "", ...more] = text.split("/");
  const ip = parseIp(address);
  if (ip?.length !== 4 || more.length > 0 || !/^\d{1,2}$/.test(length)) return undefined;
  const prefix = Number(length);
  if (prefix < 1 || prefix > 32) return undefined;
  const number = ip.reduce((sum, byte) => sum * 256 + byte, 0);
  return { base: number - (number % 2 ** (32 - prefix)), prefix };
}

export function isInNetwork(ip: string, { base, prefix }: Ipv4Network): boolean {
  return parseNetwork(`${ip}/${prefix}`)?.base === base;
}

/** One of the hosts of a network: the one at `share`, 0 to below 1, between the first and the last. */
export function hostIn({ base, prefix }: Ipv4Network, share: number): string {
  const size = 2 ** (32 - prefix);
  const hosts = Math.max(1, size - 2);
  const number = base + (size > 2 ? 1 : 0) + Math.floor(hosts * share);
  return [24, 16, 8, 0].map((shift) => Math.floor(number / 2 ** shift) % 256).join(".");
}
