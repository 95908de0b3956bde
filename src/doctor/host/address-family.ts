import { isIPv6 } from "node:net";
import { parseIp } from "../../base/cluster/address.ts";
import { isRoutableIp } from "../../base/cluster/ip-ranges.ts";
import { runIgnoringOperatorError } from "../../base/errors.ts";
import type { AddressFamily } from "../../observe/reachability.ts";
import {
  getPortListenStatus,
  type ListeningSocket,
} from "../../system/network/listening-sockets.ts";
import { listLocalIps } from "./ports.ts";

export function getAddressFamily(ip: string): AddressFamily {
  return isIPv6(ip) ? "IPv6" : "IPv4";
}

/** Whether this host has an address of `family` that other hosts may be able to reach. */
export function hasRoutableIp(family: AddressFamily): boolean {
  const localIps = runIgnoringOperatorError(listLocalIps);
  // Such an address cannot be ruled out if a sandbox forbids listing the interfaces.
  if (localIps === undefined) return true;
  const ips = localIps.filter((ip) => getAddressFamily(ip) === family);
  return ips.flatMap((ip) => parseIp(ip) ?? []).some(isRoutableIp);
}

/** Returns the wildcard address that a service must bind to in order to be reachable at `ip`. */
export function getWildcardAddress(ip: string): string {
  return isIPv6(ip) ? "::" : "0.0.0.0";
}

/**
 * Returns the address family of the listeners on `port` that other hosts can reach, or undefined if
 * there are none or both kinds. A listener on `::` also accepts IPv4 unless it has set `IPV6_V6ONLY`,
 * which the socket table does not show.
 */
export function findListenerFamily(
  listeners: readonly ListeningSocket[],
  port: number,
): AddressFamily | undefined {
  const reachable = listeners.filter((it) => getPortListenStatus([it], port).listens === "yes");
  const [family, other] = new Set(reachable.map(({ ip }) => getAddressFamily(ip)));
  return other === undefined ? family : undefined;
}

/** Completes "bind the service to ..." for a service that listens in another family than that of `ip`. */
export function describeRequiredBind(ip: string): string {
  return isIPv6(ip)
    ? ":: (written [::] before a port), which accepts IPv6"
    : "0.0.0.0, which accepts IPv4";
}
