import type { Bytes } from "../units.ts";

/**
 * A member's IP address and port.
 *
 * `ip` is 4 or 16 bytes long, exactly as advertised. An IPv4 address can be encoded in either
 * length. We treat the two encodings as equal ({@link isSameIp}), but Serf agents compare the raw
 * bytes, so a forwarded address must keep its encoding. Only this file inspects the encoding.
 */
export interface Address {
  readonly ip: Bytes;
  readonly port: number;
}

/** Returns true if both addresses have the same IP and port. */
export function isSameAddress(a: Address, b: Address): boolean {
  return a.port === b.port && isSameIp(a.ip, b.ip);
}

/** Compares two IP addresses, treating an IPv4 address and its IPv4-mapped form as equal. */
export function isSameIp(a: Bytes, b: Bytes): boolean {
  if (a.length === b.length) return bytesEqual(a, b);
  return bytesEqual(unmapIpv4(a), unmapIpv4(b));
}

export function bytesEqual(a: Bytes, b: Bytes): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let index = 0; index < a.length; index += 1) {
    if (a[index] !== b[index]) return false;
  }
  return true;
}

/**
 * Formats an address as `ip:port`, or `[ip]:port` for IPv6. IPv4-mapped addresses print as IPv4, as
 * in Go.
 */
export function formatAddress({ ip, port }: Address): string {
  return formatHostPort(formatIp(ip), port);
}

/** Formats `host:port`, or `[host]:port` if the host is an IPv6 address. */
export function formatHostPort(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * Formats an IP address like Go's `net.IP.String`. An invalid length yields `?` followed by the
 * bytes in hex.
 */
export function formatIp(ip: Bytes): string {
  if (ip.length === 4) return ip.join(".");
  if (ip.length === 0) return "<nil>";
  if (ip.length !== 16)
    return `?${Array.from(ip, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
  const short = unmapIpv4(ip);
  return short.length === 4 ? short.join(".") : formatIpv6(ip);
}

/**
 * Converts an IPv4 address to its IPv4-mapped IPv6 form (::ffff:a.b.c.d). IPv6 addresses are
 * returned unchanged.
 */
export function toIpv4MappedIp(ip: Bytes): Bytes {
  if (ip.length !== 4) return ip;
  const long = new Uint8Array(16);
  long.fill(0xff, 10, 12);
  long.set(ip, 12);
  return long;
}

/**
 * Converts an IPv4-mapped address to 4 bytes and returns any other address unchanged. The result
 * may share memory with `ip`.
 */
export function unmapIpv4(ip: Bytes): Bytes {
  return isMappedIpv4(ip) ? ip.subarray(12) : ip;
}

function isMappedIpv4(ip: Bytes): boolean {
  if (ip.length !== 16 || ip[10] !== 0xff || ip[11] !== 0xff) return false;
  for (let index = 0; index < 10; index += 1) if (ip[index] !== 0) return false;
  return true;
}

/**
 * Formats an IPv6 address per RFC 5952: lowercase, with the longest run of two or more zero groups
 * shortened to `::`.
 */
function formatIpv6(ip: Bytes): string {
  const groupAt = (offset: number): number =>
    ((ip[offset] as number) << 8) | (ip[offset + 1] as number);
  const text = Array.from({ length: 8 }, (_, index) => groupAt(2 * index).toString(16)).join(":");
  const runs = [...text.matchAll(/(?:^|:)0(?::0)+(?::|$)/g)];
  const countZeros = ([run]: RegExpExecArray): number => run.replaceAll(":", "").length;
  const [longest] = runs.sort((a, b) => countZeros(b) - countZeros(a));
  if (longest === undefined) return text;
  return `${text.slice(0, longest.index)}::${text.slice(longest.index + longest[0].length)}`;
}

/**
 * Parses an IP address into 4 bytes (IPv4) or 16 bytes (IPv6). Embedded IPv4 is accepted; zone
 * identifiers are not. Returns undefined if `text` is not an IP address.
 */
export function parseIp(text: string): Bytes | undefined {
  return text.includes(":") ? parseIpv6(text) : parseIpv4(text);
}

/** Like {@link parseIp}, but drops the zone that the system appends to a link-local address (`%eth0`). */
export function parseScopedIp(text: string): Bytes | undefined {
  return parseIp(text.replace(/%.*/, ""));
}

/**
 * Normalizes an IP address string so that equal addresses compare equal. Returns undefined if
 * `text` is not an IP address.
 */
export function normalizeIp(text: string): string | undefined {
  const bare = text.startsWith("[") && text.endsWith("]") ? text.slice(1, -1) : text;
  if (ipv4Pattern.test(bare)) return bare;
  const ip = parseIp(bare);
  return ip === undefined ? undefined : formatIp(ip);
}

/** Four decimal octets. Leading zeros are rejected, so each address has only one spelling. */
const ipv4Pattern = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;

const dotCode = ".".charCodeAt(0);
const zeroCode = "0".charCodeAt(0);

/** A snapshot or a member list has thousands of addresses, and `split` is several times slower. */
function parseIpv4(text: string): Bytes | undefined {
  if (!ipv4Pattern.test(text)) return undefined;
  const ip = new Uint8Array(4);
  let octet = 0;
  for (let index = 0; index < text.length; index += 1) {
    const code = text.charCodeAt(index);
    if (code === dotCode) octet += 1;
    else ip[octet] = 10 * (ip[octet] as number) + code - zeroCode;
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

/**
 * Parses colon-separated 16-bit groups into bytes. If `allowIpv4Suffix` is set, the last group may
 * be a dotted IPv4 address.
 */
function parseGroups(text: string, allowIpv4Suffix: boolean): number[] | undefined {
  if (text === "") return [];
  const parts = text.split(":");
  const dotted = allowIpv4Suffix ? parseIpv4(parts.at(-1) as string) : undefined;
  if (dotted !== undefined) parts.pop();
  if (!parts.every((part) => /^[0-9a-fA-F]{1,4}$/.test(part))) return undefined;
  const groups = parts.map((part) => Number.parseInt(part, 16));
  return [...groups.flatMap((group) => [group >> 8, group & 0xff]), ...(dotted ?? [])];
}

/**
 * Strips the credentials, query and fragment from a URL so that it can be displayed without leaking
 * secrets.
 */
export function redactUrl(url: string): string {
  return url.replace(/^([a-z]+:\/\/)[^/?#]*@/i, "$1").replace(/[?#].*/s, "");
}
