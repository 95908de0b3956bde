import { type Address, formatIp, parseScopedIp, unmapIpv4 } from "../../../base/cluster/address.ts";
import type { Bytes } from "../../../base/units.ts";

/** Maximum number of cached parse results. The cache is cleared when it is full. */
const maxCacheSize = 8_192;

/**
 * Converts between binary IP addresses and the strings that Node.js sockets use. Results are
 * cached, because every packet needs a conversion and the same addresses recur.
 */
export class IpStringCache {
  /**
   * Whether the socket is dual-stack, in which case IPv4 addresses are formatted as IPv4-mapped
   * IPv6.
   */
  readonly #dual: boolean;
  /** Holds at most {@link maxCacheSize} entries. */
  readonly #parsed = new Map<string, Bytes>();
  readonly #formatted = new WeakMap<Bytes, string>();

  constructor(dual: boolean) {
    this.#dual = dual;
  }

  /**
   * Parses a peer's address, with IPv4 in its 4-byte form. Returns undefined if `text` is not an IP
   * address.
   */
  parse(text: string, port: number): Address | undefined {
    let ip = this.#parsed.get(text);
    if (ip === undefined) {
      const parsed = parseScopedIp(text);
      if (parsed === undefined) return undefined;
      if (this.#parsed.size >= maxCacheSize) this.#parsed.clear();
      ip = unmapIpv4(parsed);
      this.#parsed.set(text, ip);
    }
    return { ip, port };
  }

  /** Formats a 4-byte or 16-byte address for the socket. */
  format(ip: Bytes): string {
    let text = this.#formatted.get(ip);
    if (text === undefined) {
      const short = formatIp(ip);
      text = this.#dual && !short.includes(":") ? `::ffff:${short}` : short;
      this.#formatted.set(ip, text);
    }
    return text;
  }
}
