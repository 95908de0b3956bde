import { networkInterfaces } from "node:os";
import { Network } from "../../test/traffic/support/network.ts";

/**
 * Runs `use` with `count` hosts in network namespaces that this process can reach, and then kills
 * the processes that are left on them.
 */
export async function withNetwork<T>(
  count: number,
  use: (network: Network) => Promise<T>,
): Promise<T> {
  const network = new Network(count, { connected: true, net: findUnusedNet() });
  const remove = (): void => {
    for (const host of network.hosts) network.killProcesses(host);
    network.remove();
  };
  // Namespaces outlive the process, so they must also be removed after a signal.
  process.once("exit", remove);
  try {
    return await use(network);
  } finally {
    process.off("exit", remove);
    remove();
  }
}

/** Returns the first three octets of a subnet that no local interface uses. */
function findUnusedNet(): string {
  const addresses = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  for (let offset = 0; offset < 250; offset += 1) {
    const net = `10.83.${(16 * process.pid + offset) % 250}`;
    if (!addresses.some(({ address }) => address.startsWith(`${net}.`))) return net;
  }
  throw new Error("all subnets of 10.83.0.0/16 are in use");
}
