import { type NetworkInterfaceInfo, networkInterfaces } from "node:os";
import { parseIp } from "../../base/address.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import type { Bytes } from "../../base/units.js";
import { isLinkLocal, isPrivate, isRouted } from "./ip-ranges.js";

/** The addresses of one network interface. Throws {@link OperatorError} if there is none of that name. */
export function interfaceAddresses(name: string): readonly Bytes[] {
  const addresses = ipsOf(new Map(Object.entries(readInterfaces())).get(name));
  if (addresses.length === 0) {
    throw new OperatorError(
      `Invalid network interface: route ip+net: no such network interface: '${name}'`,
    );
  }
  return addresses;
}

/** The address of the interface to bind to if none is given. Throws {@link OperatorError}. */
export function usableAddress(name: string): Bytes {
  const ip = interfaceAddresses(name).find((one) => !isLinkLocal(one));
  if (ip !== undefined) return ip;
  throw new OperatorError(`Failed to find usable address for interface '${name}'`);
}

/** All addresses of interfaces that are up, loopback included, in the system's order. Throws {@link OperatorError}. */
export function ownAddresses(): readonly Bytes[] {
  return Object.values(readInterfaces()).flatMap((listed) => ipsOf(listed));
}

function ipsOf(listed: readonly NetworkInterfaceInfo[] = []): Bytes[] {
  return listed.flatMap(({ address }) => parseIp(address.replace(/%.*$/, "")) ?? []);
}

function readInterfaces(): ReturnType<typeof networkInterfaces> {
  try {
    return networkInterfaces();
  } catch (error) {
    // The system tells them over a socket, for which there may be no file descriptor left.
    const reason = `the addresses of this host cannot be read: ${reasonOf(error)}`;
    throw new OperatorError(reason, { cause: error });
  }
}

/**
 * The address to advertise when all are listened on: a private one, IPv4 before IPv6, else any other
 * that is not confined to this host or link. Undefined if there is none.
 *
 * Serf insists on a private one and gives up without (and may prefer IPv6).
 */
export function addressToAdvertise(candidates = ownAddresses()): Bytes | undefined {
  const usable = candidates.filter(isRouted);
  const best = usable.some(isPrivate) ? usable.filter(isPrivate) : usable;
  return best.find((ip) => ip.length === 4) ?? best[0];
}
