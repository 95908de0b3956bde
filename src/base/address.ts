import type { Bytes } from "./units.js";

/**
 * Where a member is reached.
 *
 * `ip` has 4 or 16 bytes, as they were announced. An IPv4 address has a form of either length; both are one
 * address to us ({@link sameIp}) and two to Serf's agents, which compare the bytes.
 * So an address that is passed on keeps its form, and only this file looks at the form.
 */
export interface Address {
  readonly ip: Bytes;
  readonly port: number;
}

/** True if both lead to one place. */
export function sameAddress(one: Address, other: Address): boolean {
  return one.port === other.port && sameIp(one.ip, other.ip);
}

/** True for one IP address, in whichever form either is. */
export function sameIp(one: Bytes, other: Bytes): boolean {
  if (one.length === other.length) return sameBytes(one, other);
  return sameBytes(unmapped(one), unmapped(other));
}

export function sameBytes(one: Bytes, other: Bytes): boolean {
  if (one === other) return true;
  if (one.length !== other.length) return false;
  for (let index = 0; index < one.length; index += 1) {
    if (one[index] !== other[index]) return false;
  }
  return true;
}

/** `ip:port`, or `[ip]:port` for IPv6. An IPv4-mapped address prints as IPv4, as Go does. */
export function formatAddress({ ip, port }: Address): string {
  return formatHostPort(formatIp(ip), port);
}

/** `host:port`, or `[host]:port` if the host is an IPv6 address. */
export function formatHostPort(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The text of an IP address; of anything but 4 or 16 bytes `?` and the bytes in hex, as Go does. */
export function formatIp(ip: Bytes): string {
  if (ip.length === 4) return ip.join(".");
  if (ip.length === 0) return "<nil>";
  if (ip.length !== 16)
    return `?${Array.from(ip, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
  const short = unmapped(ip);
  return short.length === 4 ? short.join(".") : formatIpv6(ip);
}

/** The 16-byte form of an IPv4 address (::ffff:a.b.c.d); IPv6 stays as it is. */
export function mapped(ip: Bytes): Bytes {
  if (ip.length !== 4) return ip;
  const long = new Uint8Array(16);
  long.fill(0xff, 10, 12);
  long.set(ip, 12);
  return long;
}

/** The 4-byte form if there is one, which may share its memory with `ip`. */
export function unmapped(ip: Bytes): Bytes {
  return isMappedIpv4(ip) ? ip.subarray(12) : ip;
}

function isMappedIpv4(ip: Bytes): boolean {
  if (ip.length !== 16 || ip[10] !== 0xff || ip[11] !== 0xff) return false;
  for (let index = 0; index < 10; index += 1) if (ip[index] !== 0) return false;
  return true;
}

/** RFC 5952: lower case, the longest run of two or more zero groups becomes `::`. */
function formatIpv6(ip: Bytes): string {
  const groupAt = (at: number): number => ((ip[at] as number) << 8) | (ip[at + 1] as number);
  const text = Array.from({ length: 8 }, (_, index) => groupAt(2 * index).toString(16)).join(":");
  const runs = [...text.matchAll(/(?:^|:)0(?::0)+(?::|$)/g)];
  const zeros = ([run]: RegExpExecArray): number => run.replaceAll(":", "").length;
  const [longest] = runs.sort((one, other) => zeros(other) - zeros(one));
  if (longest === undefined) return text;
  return `${text.slice(0, longest.index)}::${text.slice(longest.index + longest[0].length)}`;
}

/**
 * The bytes of an IP address text: 4 for IPv4, 16 for IPv6 (zones are refused, embedded IPv4 is
 * read); undefined if `text` is not an IP address.
 */
export function parseIp(text: string): Bytes | undefined {
  return text.includes(":") ? parseIpv6(text) : parseIpv4(text);
}

/** The address in the one form in which texts can be compared; undefined if it is none. */
export function canonicalIp(text: string): string | undefined {
  const bare = text.startsWith("[") && text.endsWith("]") ? text.slice(1, -1) : text;
  const ip = parseIp(bare);
  return ip === undefined ? undefined : formatIp(ip);
}

function parseIpv4(text: string): Bytes | undefined {
  const parts = text.split(".");
  if (parts.length !== 4) return undefined;
  const ip = new Uint8Array(4);
  for (const [index, part] of parts.entries()) {
    if (!/^(0|[1-9]\d{0,2})$/.test(part) || Number(part) > 255) return undefined;
    ip[index] = Number(part);
  }
  return ip;
}

function parseIpv6(text: string): Bytes | undefined {
  const halves = text.split("::");
  if (halves.length > 2) return undefined;
  const head = parseGroups(halves[0] as string, halves.length === 1);
  const tail = halves.length === 2 ? parseGroups(halves[1] as string, true) : [];
  if (head === undefined || tail === undefined) return undefined;
  const missing = 16 - head.length - tail.length;
  if (halves.length === 1 ? missing !== 0 : missing < 1) return undefined;
  return Uint8Array.from([...head, ...new Uint8Array(missing), ...tail]);
}

/** The bytes of the 16-bit groups in `text`; dotted IPv4 may stand at the end when `last`. */
function parseGroups(text: string, last: boolean): number[] | undefined {
  if (text === "") return [];
  const parts = text.split(":");
  const dotted = last ? parseIpv4(parts.at(-1) as string) : undefined;
  if (dotted !== undefined) parts.pop();
  if (!parts.every((part) => /^[0-9a-fA-F]{1,4}$/.test(part))) return undefined;
  const groups = parts.map((part) => Number.parseInt(part, 16));
  return [...groups.flatMap((group) => [group >> 8, group & 0xff]), ...(dotted ?? [])];
}

/** A URL for readers who may not know its secrets: without user, password and query. */
export function bareUrl(url: string): string {
  return url.replace(/^([a-z]+:\/\/)[^/?#]*@/i, "$1").replace(/[?#].*/s, "");
}
