import { unmapIpv4 } from "../../../base/cluster/address.ts";
import type { Bytes } from "../../../base/units.ts";
import { readProcFileSync } from "../../../system/processes/processes.ts";

/** A line of /proc/net/if_inet6. */
interface Ipv6Entry {
  /** The address, as 32 hexadecimal digits. */
  readonly hex: string;
  readonly flags: number;
  readonly interfaceName: string;
}

/** The flags of an address, from linux/if_addr.h. */
const ipv6Flags = { temporary: 0x01, duplicate: 0x08, deprecated: 0x20, tentative: 0x40 };

const unsuitableFlags =
  ipv6Flags.temporary | ipv6Flags.duplicate | ipv6Flags.deprecated | ipv6Flags.tentative;

/** A temporary address always has a prefix of 64 bits. */
const prefixDigits = 16;

/**
 * Replaces a temporary IPv6 address (RFC 8981) with a stable one of the same interface and network.
 * The kernel prefers a temporary address as a source, but it expires, and the server then drops out of
 * its proxies. Returns `ip` if there is no such address, or if the system is not Linux.
 */
export function toStableIp(
  ip: Bytes,
  readTable = (): string | undefined => readProcFileSync("self", "net/if_inet6"),
): Bytes {
  if (unmapIpv4(ip).length === 4) return ip;
  const hex = Buffer.from(ip).toString("hex");
  const entries = (readTable() ?? "").split("\n").map(parseEntry);
  const own = entries.find((entry) => entry.hex === hex);
  if (own === undefined || (own.flags & ipv6Flags.temporary) === 0) return ip;
  const stable = entries.find(
    (entry) =>
      entry.interfaceName === own.interfaceName &&
      entry.hex.startsWith(hex.slice(0, prefixDigits)) &&
      (entry.flags & unsuitableFlags) === 0,
  );
  return stable === undefined ? ip : Uint8Array.from(Buffer.from(stable.hex, "hex"));
}

function parseEntry(line: string): Ipv6Entry {
  const [hex = "", _index, _prefixLength, _scope, flags = "", interfaceName = ""] =
    line.split(/ +/);
  return { hex, flags: Number.parseInt(flags, 16), interfaceName };
}
