import type { Address } from "../../base/address.js";
import { VirtualDisk } from "./disk.js";
import type { Process } from "./process.js";

/** A name with its disk, over all its lives. */
export interface WorldNode {
  readonly index: number;
  readonly name: string;
  readonly disk: VirtualDisk;
  /** Its latest life, which may be over; undefined before the first. */
  process: Process | undefined;
  /** Where it is, or was last. */
  address: Address;
  /** False once its host went down with the process: nothing answers there then, not even a refusal. */
  hostUp: boolean;
  /** How often it was started. */
  lives: number;
}

/** The nodes of a world, and which of them is at an address. */
export class Hosts {
  readonly nodes: WorldNode[] = [];
  /** By the address as a number, wherever a node ever was. */
  readonly #byAddress = new Map<number, WorldNode>();

  add(name: string, address = addressOf(this.nodes.length, 0)): WorldNode {
    const index = this.nodes.length;
    const disk = new VirtualDisk();
    const node = { index, name, disk, process: undefined, address, hostUp: true, lives: 0 };
    this.nodes.push(node);
    this.#byAddress.set(addressNumber(address), node);
    return node;
  }

  /** Gives `node` another address; by default one for its next life. */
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

/** 10.life.high.low, from 11 on beyond 65,535 nodes: no two nodes ever share an address. */
function addressOf(index: number, life: number): Address {
  const number = index + 1;
  const ip = Uint8Array.of(10 + (number >> 16), life & 0xff, (number >> 8) & 0xff, number & 0xff);
  return { ip, port: 7946 };
}

/** Addresses of the world are IPv4, in 4 or 16 bytes, with one port. */
export function addressNumber({ ip }: Address): number {
  const [a = 0, b = 0, c = 0, d = 0] = ip.length === 4 ? ip : ip.subarray(-4);
  return ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
}
