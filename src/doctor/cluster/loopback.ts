import { formatAddress, formatIp } from "../../base/cluster/address.ts";
import { isLoopbackAddress, isLoopbackHost } from "../../base/cluster/ip-ranges.ts";
import type { Member } from "../../base/cluster/member.ts";
import { type Finding, FindingCollector } from "../finding.ts";
import { listLocalIps } from "../host/ports.ts";

/** Whether an IP address belongs to another host. */
export function isRemoteHost(host: string): boolean {
  return !isLoopbackHost(host) && !listLocalIps().includes(host);
}

/**
 * Reports a running agent that uses a loopback address although it has peers on other hosts. Such an
 * agent can join, because it opens the TCP connection itself, but all gossip and probes fail.
 */
export function checkLocalLoopback(
  self: string,
  members: readonly Member[],
  bound: string | undefined,
): readonly Finding[] {
  const advertised = getAdvertisedAddress(self, members);
  const isBound = bound !== undefined && isLoopbackAddress(bound);
  if (!isBound && !isLoopbackAddress(advertised)) return [];
  const remote = members.find(
    ({ address, name, status }) =>
      name !== self && status !== "left" && isRemoteHost(formatIp(address.ip)),
  );
  if (remote === undefined) return [];
  const peer = `member ${remote.name} at ${formatAddress(remote.address)}`;
  return isBound
    ? reportLoopbackAgent("-bind", bound, peer)
    : reportLoopbackAgent("-advertise", advertised, peer);
}

export function reportLoopbackAgent(
  flag: "-bind" | "-advertise",
  address: string,
  peer: string,
): readonly Finding[] {
  const verb = flag === "-bind" ? "is bound to" : "advertises";
  return new FindingCollector("ports", "gossip address").fail(
    `the agent ${verb} the loopback address ${address}, but ${peer} is on another host`,
    {
      cause: "a loopback address cannot exchange packets with other hosts",
      remedy: `restart the agent without ${flag}, or with an address that the other members can reach`,
    },
  );
}

/** Returns an empty string if the local member is not listed. */
export function getAdvertisedAddress(self: string, members: readonly Member[]): string {
  const local = members.find(({ name }) => name === self);
  return local === undefined ? "" : formatAddress(local.address);
}
