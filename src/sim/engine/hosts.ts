import type { Address } from "../../base/address.js";
import { VirtualDisk } from "./disk.js";
import type { Process } from "./process.js";

/** A simulated node. Its name and disk persist across restarts. */
export interface WorldNode {
  readonly index: number;
  readonly name: string;
  readonly disk: VirtualDisk;
  /** The most recent process, which may have ended. Undefined before the first start. */
  process: Process | undefined;
  /** The current or last address. */
  address: Address;
  /**
   * False if the host went down with the process, in which case connections time out instead of
   * being refused.
   */
  hostUp: boolean;
  /** Number of times that the node has been started. */
  lives: number;
}

/** The nodes of a simulation, indexed by address. */
export class Hosts {
  readonly nodes: WorldNode[] = [];
  /** Nodes by numeric address, including their former addresses. */
  readonly #byAddress = new Map<number, WorldNode>();

  add(name: string, address = addressOf(this.nodes.length, 0)): WorldNode {
    const index = this.nodes.length;
    const disk = new VirtualDisk();
    const node = { index, name, disk, process: undefined, address, hostUp: true, lives: 0 };
    this.nodes.push(node);
    this.#byAddress.set(addressNumber(address), node);
    return node;
  }

  /** Assigns a new address to `node`. Defaults to a fresh one for its next start. */
  move(node: WorldNode, address = addressOf(node.index, node.lives)): void {
    node.address = address;
    this.#byAddress.set(addressNumber(node.address), node);
  }

  nodeAt(address: Address): WorldNode | undefined {
    return this.#byAddress.get(addressNumber(address));
  }

  listenerAt(address: Address): Process | undefined {
    const number = addressNumber(address);
    const process = this.#byAddress.get(number)?.process;
    return process?.up === true && addressNumber(process.address) === number ? process : undefined;
  }
}

/**
 * Returns 10.GENERATION.HIGH.LOW, continuing with 11 and up beyond 65,535 nodes, so that no two
 * nodes ever share an address.
 */
function addressOf(index: number, life: number): Address {
  const number = index + 1;
  const ip = Uint8Array.of(10 + (number >> 16), life & 0xff, (number >> 8) & 0xff, number & 0xff);
  return { ip, port: 7946 };
}

/**
 * Returns the address as an integer. Simulated addresses are IPv4, in 4 or 16 bytes, and all use
 * the same port.
 */
export function addressNumber({ ip }: Address): number {
  const [a = 0, b = 0, c = 0, d = 0] = ip.length === 4 ? ip : ip.subarray(-4);
  return ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
}
