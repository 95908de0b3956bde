import { networkInterfaces } from "node:os";

export interface LocalInterface {
  readonly name: string;
  /** False if the interface is down or has no carrier. */
  readonly isLinkUp: boolean;
  /** The interface's addresses in CIDR notation. */
  readonly addresses: readonly string[];
}

/**
 * Returns the interfaces that Node.js lists, which are only those that have a carrier and an
 * address. Returns none if the lookup fails, such as when file descriptors are exhausted.
 */
export function listRunningInterfaces(): readonly LocalInterface[] {
  try {
    return Object.entries(networkInterfaces()).map(([label, all = []]) => ({
      // An address with a label such as "eth0:1" is listed under that label.
      name: label.replace(/:.*/, ""),
      isLinkUp: true,
      addresses: all.flatMap(({ cidr }) => cidr ?? []),
    }));
  } catch {
    return [];
  }
}

/** Parses the output of `ip addr show`, which includes the interfaces that Node.js omits. */
export function parseIpAddrOutput(output: string): readonly LocalInterface[] {
  return output.split(/^(?=\d+: )/m).flatMap((entry) => {
    const [, name, flagList = ""] = /^\d+: ([^:@]+)[^<]*<([^>]*)>/.exec(entry) ?? [];
    if (name === undefined) return [];
    const flags = flagList.split(",");
    return {
      name,
      isLinkUp: flags.includes("UP") && !flags.includes("NO-CARRIER"),
      addresses: entry.match(/(?<=^ +inet )\S+/gm) ?? [],
    };
  });
}
