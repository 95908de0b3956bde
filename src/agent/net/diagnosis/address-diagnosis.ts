import {
  type Address,
  formatAddress,
  formatIp,
  isSameAddress,
  isSameIp,
  unmapIpv4,
} from "../../../base/cluster/address.ts";
import {
  type IpRange,
  isIpInRanges,
  isLoopbackIp,
  isUnspecifiedIp,
} from "../../../base/cluster/ip-ranges.ts";
import type { Bytes } from "../../../base/units.ts";
import type { AddressDiagnosis } from "../../../observe/reachability.ts";

/** The agent's gossip addresses. */
export interface LocalAddresses {
  readonly bound: Address;
  readonly advertised: Address;
}

/** The agent's addresses, and those of the host's interfaces with their prefix lengths. */
export interface LocalNetwork extends LocalAddresses {
  readonly subnets: readonly IpRange[];
}

/** What is known about the path from this host to another agent. */
export interface PeerPath {
  readonly peer: Address;
  /** This host's IP address as reported by the peer. Serf agents do not report it. */
  readonly seenAs: Bytes | undefined;
  /** The source address of the route to the peer, or undefined if there is no route. */
  readonly source: Bytes | undefined;
}

/** Whether packets that this host sends to `address` arrive at the agent itself. */
export function isOwnAddress(address: Address, local: LocalNetwork): boolean {
  const { advertised, bound } = local;
  if (isSameAddress(address, advertised) || isSameAddress(address, bound)) return true;
  return address.port === bound.port && isUnspecifiedIp(bound.ip) && isHostIp(address.ip, local);
}

/** Judges whether the agent's advertised address can be the reason that a peer does not reach it. */
export function diagnoseAdvertisedAddress(path: PeerPath, local: LocalNetwork): AddressDiagnosis {
  const ip = path.seenAs ?? path.source;
  return {
    verdict: judgeAdvertisedAddress(path, local),
    advertised: formatAddress(local.advertised),
    seenAs: ip === undefined ? null : formatIp(ip),
  };
}

function judgeAdvertisedAddress(
  { peer, seenAs, source }: PeerPath,
  local: LocalNetwork,
): AddressDiagnosis["verdict"] {
  const { advertised, bound, subnets } = local;
  if (isOwnAddress(peer, local)) return "self";
  // If the interfaces cannot be listed, every address would look like that of another host.
  if (subnets.length === 0) return "unknown";
  if (seenAs !== undefined && !isHostIp(seenAs, local))
    return isSameIp(seenAs, advertised.ip) ? "forwarded" : "nat";
  if (!isHostIp(advertised.ip, local)) return seenAs === undefined ? "forwarded" : "foreign";
  // The probe is not sent from the gossip socket, so its source can be another address on the
  // same subnet.
  const isOnLink = subnets.some(
    (subnet) => isIpInRanges([subnet], advertised.ip) && isIpInRanges([subnet], peer.ip),
  );
  const from = seenAs ?? source;
  if (from !== undefined && !isOnLink && !isSameSource(from, advertised.ip)) return "other-network";
  if (!isOwnAddress(advertised, { ...local, advertised: bound })) return "forwarded";
  return isOnLink || seenAs !== undefined ? "correct" : "unknown";
}

/** A host with temporary IPv6 addresses sends from another address of the advertised one's /64. */
function isSameSource(from: Bytes, advertised: Bytes): boolean {
  if (unmapIpv4(advertised).length === 4) return isSameIp(from, advertised);
  return isIpInRanges([{ ip: advertised, bits: 64 }], from);
}

function isHostIp(ip: Bytes, { subnets }: LocalNetwork): boolean {
  return isLoopbackIp(ip) || subnets.some((subnet) => isSameIp(subnet.ip, ip));
}
