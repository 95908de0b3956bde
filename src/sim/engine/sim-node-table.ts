import type { Address } from "../../base/cluster/address.ts";
import type { SimProcess } from "./sim-process.ts";
import { VirtualDisk } from "./virtual-disk.ts";

/** A simulated node. Its name and disk persist across restarts. */
export interface SimNode {
  readonly index: number;
  readonly name: string;
  readonly disk: VirtualDisk;
  /** The most recent process, which may have ended. Undefined before the first start. */
  process: SimProcess | undefined;
  /** The current or last address. */
  address: Address;
  /**
   * False if the host went down with the process, in which case connections time out instead of
   * being refused.
   */
  hostUp: boolean;
  /** Number of times that the node has been started. */
  startCount: number;
}

/** The nodes of a simulation, indexed by address. */
export class SimNodeTable {
  readonly nodes: SimNode[] = [];
  /** Nodes by numeric address, including their former addresses. */
  readonly #byAddress = new Map<number, SimNode>();

  add(name: string, address = allocateAddress(this.nodes.length, 0)): SimNode {
    const index = this.nodes.length;
    const disk = new VirtualDisk();
    const node = { index, name, disk, process: undefined, address, hostUp: true, startCount: 0 };
    this.nodes.push(node);
    this.#byAddress.set(addressToInt(address), node);
    return node;
  }

  /** Assigns a new address to `node`. Defaults to a fresh one for its next start. */
  move(node: SimNode, address = allocateAddress(node.index, node.startCount)): void {
    node.address = address;
    this.#byAddress.set(addressToInt(node.address), node);
  }

  nodeAt(address: Address): SimNode | undefined {
    return this.#byAddress.get(addressToInt(address));
  }

  listenerAt(address: Address): SimProcess | undefined {
    const number = addressToInt(address);
    const process = this.#byAddress.get(number)?.process;
    return process?.up === true && addressToInt(process.address) === number ? process : undefined;
  }
}

/**
 * Returns an address of the form 10.GENERATION.HIGH.LOW, where HIGH.LOW is the node index. Beyond
 * 65,535 nodes the first octet is incremented, so that no two nodes share an address.
 */
function allocateAddress(index: number, generation: number): Address {
  const number = index + 1;
  const ip = Uint8Array.of(
    10 + (number >> 16),
    generation & 0xff,
    (number >> 8) & 0xff,
    number & 0xff,
  );
  return { ip, port: 7946 };
}

/**
 * Returns the address as an integer. Simulated addresses are IPv4, in 4 or 16 bytes, and all use
 * the same port.
 */
export function addressToInt({ ip }: Address): number {
  const [a = 0, b = 0, c = 0, d = 0] = ip.length === 4 ? ip : ip.subarray(-4);
  return ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
}
