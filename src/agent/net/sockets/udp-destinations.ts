import { formatIp, unmapIpv4 } from "../../../base/cluster/address.ts";
import { isLoopbackIp } from "../../../base/cluster/ip-ranges.ts";
import { tryReadInterfaces } from "../../../system/network/network-interfaces.ts";
import { readProcFile } from "../../../system/processes/processes.ts";

/** The conventional address of a local name server. It is not assigned to any interface. */
const stubResolverAddress = "127.0.0.53";

/**
 * Returns the local addresses at which datagrams for `port` may arrive. These are the addresses of
 * the interfaces and, because Linux accepts all of 127.0.0.0/8, the loopback addresses to which a
 * local client is connected.
 */
export async function listUdpDestinations(port: number): Promise<readonly string[]> {
  const tables = await Promise.all(["udp", "udp6"].map((name) => readProcFile(`self/net/${name}`)));
  const interfaces = Object.entries(tryReadInterfaces());
  const assigned = interfaces.flatMap(([name, infos = []]) =>
    infos.map(({ address, scopeid }) => (scopeid ? `${address}%${name}` : address)),
  );
  return [...assigned, stubResolverAddress, ...parseLoopbackPeers(tables.join("\n"), port)];
}

/** Returns the loopback addresses on `port` in the remote address column of /proc/net/udp. */
function parseLoopbackPeers(table: string, port: number): string[] {
  return table.split("\n").flatMap((line) => {
    const [, hex, peerPort = ""] = /^ *\d+: \S+ ((?:[\dA-F]{8})+):([\dA-F]{4}) /.exec(line) ?? [];
    if (hex === undefined || Number.parseInt(peerPort, 16) !== port) return [];
    // The address consists of 32-bit words in host byte order, which is assumed to be little-endian.
    const ip = unmapIpv4(Buffer.from(hex, "hex").swap32());
    return isLoopbackIp(ip) ? [formatIp(ip)] : [];
  });
}
