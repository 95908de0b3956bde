import type { Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { formatIp, parseIp } from "../../base/cluster/address.js";
import { isLinkLocalIp, isLoopbackIp } from "../../base/cluster/ip-ranges.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import { trySyscall } from "../paths.js";

export type SocketAddresses = Pick<Socket, "localAddress" | "remoteAddress">;

/** Listing the interfaces takes milliseconds on a container host, and any client can cause it. */
const hostIpsLifetime: Millis = seconds(1);

let hostIps: { readonly expiresAt: Instant; readonly ips: ReadonlySet<string> } | undefined;

/** Returns the IP address of an accepted connection's client, or undefined if it has disconnected. */
export function parseClientIp({ remoteAddress = "" }: SocketAddresses): Bytes | undefined {
  return parseIp(remoteAddress.replace(/%.*/, ""));
}

/** Whether the client of an accepted TCP connection is on this host and in this network namespace. */
export function isLocalClient(socket: SocketAddresses): boolean {
  const ip = parseClientIp(socket);
  if (ip === undefined) return false;
  if (isLoopbackIp(ip) || socket.remoteAddress === socket.localAddress) return true;
  // Linux connects to a secondary address, such as a virtual IP, from the primary one. A link-local
  // address proves nothing, because a host on another link can have the same one.
  return !isLinkLocalIp(ip) && listHostIps().has(formatIp(ip));
}

function listHostIps(): ReadonlySet<string> {
  const now = performance.now();
  if (hostIps === undefined || now >= hostIps.expiresAt) {
    const entries = Object.values(trySyscall(networkInterfaces) ?? {}).flat();
    const ips = new Set(entries.flatMap((entry) => entry?.address ?? []));
    hostIps = { expiresAt: now + hostIpsLifetime, ips };
  }
  return hostIps.ips;
}
