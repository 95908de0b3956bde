import type { Bytes } from "../base/units.js";
import { retransmitLimit } from "./scaling.js";

/** Options for {@link BroadcastQueue.add}. */
interface BroadcastOptions {
  /**
   * A broadcast invalidates any queued broadcast with the same name. Unnamed broadcasts invalidate
   * nothing.
   */
  readonly name?: string | undefined;
  /** Called once, after the last transmission or when the broadcast is invalidated or dropped. */
  readonly finished?: (() => void) | undefined;
}

export interface BroadcastQueueConfig {
  readonly retransmitMult: number;
  /**
   * Returns the cluster size used for the retransmit limit. Called on every {@link
   * BroadcastQueue.take}.
   */
  readonly population: () => number;
  /** Maximum queue length. Beyond it, the lowest-priority broadcast is dropped. */
  readonly capacity: number;
}

interface Broadcast extends BroadcastOptions {
  readonly message: Bytes;
  /** Cached `message.length`, so that selection does not have to touch the message. */
  readonly length: number;
  readonly id: number;
  /** Number of transmissions so far, which is also the index of the broadcast's tier. */
  transmits: number;
}

/**
 * A queue that retransmits each message a limited number of times, preferring the least
 * transmitted, then the longest, then the newest (memberlist's TransmitLimitedQueue). SWIM uses one
 * queue for membership updates, and Serf uses three more.
 *
 * Broadcasts are grouped by transmit count (`Tier`), then by length (`SizeBucket`), and sorted by
 * ID within each bucket.
 */
export class BroadcastQueue {
  /** Indexed by transmit count. */
  readonly #tiers: Tier[] = [];
  readonly #named = new Map<string, Broadcast>();
  readonly #config: BroadcastQueueConfig;
  /** Called for every added message, before the queue is pruned. */
  onAdd: () => void = () => {};
  #length = 0;
  #bytes = 0;
  #lastId = 0;

  constructor(config: BroadcastQueueConfig) {
    this.#config = config;
  }

  get length(): number {
    return this.#length;
  }

  /** Total size of the queued messages. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Queues `message` without copying it. It must not be empty or be mutated afterwards. */
  add(message: Bytes, { finished, name }: BroadcastOptions = {}): void {
    const { length } = message;
    const broadcast = { message, length, name, finished, id: ++this.#lastId, transmits: 0 };
    const replaced = name === undefined ? undefined : this.#named.get(name);
    if (replaced !== undefined) this.#remove(replaced);
    if (name !== undefined) this.#named.set(name, broadcast);
    this.#insert(broadcast);
    this.onAdd();
    replaced?.finished?.();
    this.prune(this.#config.capacity);
  }

  /**
   * Returns the messages to transmit in one packet. Their total size, including `overhead` bytes
   * for each, is at most `budget`. Starting with the least transmitted, it picks the longest
   * message that fits, and the newest among equals.
   */
  take(overhead: number, budget: number): Bytes[] {
    if (this.#length === 0) return [];
    const taken = this.#select(overhead, budget);
    const limit = retransmitLimit(this.#config.retransmitMult, this.#config.population());
    for (const broadcast of taken) {
      broadcast.transmits += 1;
      if (broadcast.transmits < limit) this.#insert(broadcast);
      else this.#forget(broadcast);
    }
    // Run the callbacks last, because `onFinished` may add to this queue.
    for (const broadcast of taken) if (broadcast.transmits >= limit) broadcast.finished?.();
    return taken.map((broadcast) => broadcast.message);
  }

  /**
   * Drops broadcasts until at most `maxLength` remain, and returns how many were dropped. The most
   * transmitted go first, then the shortest, then the oldest.
   */
  prune(keep: number): number {
    const dropped: Broadcast[] = [];
    while (this.#length > keep) {
      const broadcast = this.#tiers.findLast((tier) => tier.first)?.first as Broadcast;
      this.#remove(broadcast);
      this.#forget(broadcast);
      dropped.push(broadcast);
    }
    for (const broadcast of dropped) broadcast.finished?.();
    return dropped.length;
  }

  /**
   * Removes the broadcasts for one packet. The caller requeues them afterwards, so none is selected
   * twice.
   */
  #select(overhead: number, budget: number): Broadcast[] {
    const selected: Broadcast[] = [];
    let free = budget - overhead;
    for (const tier of this.#tiers) {
      while (free > 0) {
        const broadcast = tier.takeLongest(free);
        if (broadcast === undefined) break;
        selected.push(broadcast);
        this.#bytes -= broadcast.length;
        free -= broadcast.length + overhead;
      }
    }
    this.#length -= selected.length;
    return selected;
  }

  #insert(broadcast: Broadcast): void {
    while (this.#tiers.length <= broadcast.transmits) this.#tiers.push(new Tier());
    (this.#tiers[broadcast.transmits] as Tier).add(broadcast);
    this.#length += 1;
    this.#bytes += broadcast.length;
  }

  #remove(broadcast: Broadcast): void {
    (this.#tiers[broadcast.transmits] as Tier).remove(broadcast);
    this.#length -= 1;
    this.#bytes -= broadcast.length;
  }

  #forget(broadcast: Broadcast): void {
    if (broadcast.name !== undefined) this.#named.delete(broadcast.name);
  }
}

/** The broadcasts that have the same transmit count. */
class Tier {
  /**
   * One bucket per message length, shortest first. Membership updates have few distinct lengths.
   */
  readonly #shelves: Shelf[] = [];

  /** The shortest broadcast, and the oldest among equals. Undefined if the tier is empty. */
  get first(): Broadcast | undefined {
    return this.#shelves[0]?.oldest;
  }

  add(broadcast: Broadcast): void {
    const { length } = broadcast;
    const position = this.#position(length);
    const shelf = this.#shelves[position];
    if (shelf?.length === length) shelf.add(broadcast);
    else this.#shelves.splice(position, 0, new Shelf(length, broadcast));
  }

  remove(broadcast: Broadcast): void {
    const position = this.#position(broadcast.length);
    const shelf = this.#shelves[position] as Shelf;
    shelf.remove(broadcast);
    this.#dropIfEmpty(position, shelf);
  }

  /**
   * Removes and returns the longest broadcast of at most `length` bytes, and the newest among
   * equals.
   */
  takeLongest(length: number): Broadcast | undefined {
    const shelves = this.#shelves;
    let position = shelves.length - 1;
    // The longest message usually fits, so search only when the packet is nearly full.
    if (position >= 0 && (shelves[position] as Shelf).length > length) {
      position = this.#position(length + 1) - 1;
    }
    const shelf = shelves[position];
    if (shelf === undefined) return undefined;
    const newest = shelf.takeNewest();
    this.#dropIfEmpty(position, shelf);
    return newest;
  }

  #dropIfEmpty(position: number, shelf: Shelf): void {
    if (shelf.size === 0) this.#shelves.splice(position, 1);
  }

  /**
   * Returns the index of the bucket for `length`, or its insertion point. The search is inlined
   * because it runs for every packet and `binarySearch` is slower.
   */
  #position(length: number): number {
    const shelves = this.#shelves;
    let low = 0;
    let high = shelves.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((shelves[middle] as Shelf).length < length) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/**
 * A deque of the broadcasts in a tier that have the same length, oldest first.
 *
 * New broadcasts are appended. Requeued ones arrive newest first and are prepended. Almost every
 * insertion is therefore at one end and needs no search or shifting.
 */
class Shelf {
  /** Message length in bytes. */
  readonly length: number;
  /** Entries start at {@link #first}. The slots before it are spare capacity for prepending. */
  #broadcasts: (Broadcast | undefined)[];
  #first = 0;

  constructor(length: number, broadcast: Broadcast) {
    this.length = length;
    this.#broadcasts = [broadcast];
  }

  get size(): number {
    return this.#broadcasts.length - this.#first;
  }

  get oldest(): Broadcast | undefined {
    return this.#broadcasts[this.#first];
  }

  /** Inserts a broadcast in ID order. The bucket must not be empty. */
  add(broadcast: Broadcast): void {
    const { id } = broadcast;
    if (id > this.#idAt(this.#broadcasts.length - 1)) this.#broadcasts.push(broadcast);
    else if (id < this.#idAt(this.#first)) this.#addFirst(broadcast);
    else this.#broadcasts.splice(this.#position(id), 0, broadcast);
  }

  remove({ id }: Broadcast): void {
    this.#broadcasts.splice(this.#position(id), 1);
  }

  takeNewest(): Broadcast | undefined {
    return this.#broadcasts.pop();
  }

  #addFirst(broadcast: Broadcast): void {
    if (this.#first === 0) {
      this.#first = this.#broadcasts.length;
      this.#broadcasts = [...new Array<undefined>(this.#first), ...this.#broadcasts];
    }
    this.#first -= 1;
    this.#broadcasts[this.#first] = broadcast;
  }

  #idAt(position: number): number {
    return (this.#broadcasts[position] as Broadcast).id;
  }

  /** Returns the index of `id`, or its insertion point. */
  #position(id: number): number {
    let low = this.#first;
    let high = this.#broadcasts.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#idAt(middle) < id) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
