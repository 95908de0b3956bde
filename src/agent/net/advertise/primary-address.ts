import { isSameIp } from "../../../base/cluster/address.ts";
import { isIpInRanges, isRoutableIp } from "../../../base/cluster/ip-ranges.ts";
import type { Bytes } from "../../../base/units.ts";
import type { HostSubnet } from "../sockets/interfaces.ts";

/**
 * Returns the primary address of the network on which the host has the address `ip`, or undefined if
 * there is none.
 *
 * A seed address on this host shows which network the cluster uses, but it may be a virtual IP that
 * later moves to another host. If it is the host's only address on that network, as after DHCP or on
 * a VPN, it is the primary address itself. The `advertised` address is kept if it is on that network.
 *
 * Peers may be able to reach only the seed address. If the route to the first peer has that source,
 * `GuessVerifier` corrects the choice. Otherwise, as with a plain /32, the operator must set `-advertise`.
 */
export function choosePrimaryIp(
  ip: Bytes,
  advertised: Bytes,
  subnets: readonly HostSubnet[],
): Bytes | undefined {
  const own = subnets.find((subnet) => isSameIp(subnet.ip, ip));
  if (own === undefined) return undefined;
  const siblings = subnets.filter((other) => isRoutableIp(other.ip) && sharesNetwork(own, other));
  if (siblings.some((sibling) => isSameIp(sibling.ip, advertised))) return advertised;
  const candidates = sortOldestFirst(siblings.filter(({ isLoopback }) => !isLoopback));
  return (candidates.find((candidate) => !isSingleAddress(candidate)) ?? candidates[0])?.ip;
}

function sharesNetwork(own: HostSubnet, other: HostSubnet): boolean {
  if (own.ip.length !== other.ip.length) return false;
  const isInSubnet = isIpInRanges([other], own.ip);
  // An address that brings a subnet of its own is a second network, which the primary may not reach.
  if (own.interfaceName === other.interfaceName) return isSingleAddress(own) || isInSubnet;
  if (own.isTunnel) return false;
  // A virtual IP can have an interface of its own, such as a dummy or the macvlan of keepalived's
  // `use_vmac`. The prefixes are compared because a VPN's wide subnet can contain another network.
  return isInSubnet && (isSingleAddress(own) || own.bits === other.bits);
}

function isSingleAddress({ bits, ip }: HostSubnet): boolean {
  return bits === 8 * ip.length;
}

/** Linux lists an interface's IPv4 addresses oldest first, but its IPv6 addresses newest first. */
function sortOldestFirst(subnets: readonly HostSubnet[]): readonly HostSubnet[] {
  const names = new Set(subnets.map(({ interfaceName }) => interfaceName));
  return [...names].flatMap((name) => {
    const listed = subnets.filter(({ interfaceName }) => interfaceName === name);
    return listed[0]?.ip.length === 4 ? listed : listed.toReversed();
  });
}
