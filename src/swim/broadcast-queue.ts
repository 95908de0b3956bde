import { binarySearch } from "../base/collections.ts";
import type { Bytes } from "../base/units.ts";
import { computeRetransmitLimit } from "./scaling.ts";

/** Options for {@link BroadcastQueue.add}. */
interface BroadcastOptions {
  /**
   * A broadcast invalidates any queued broadcast with the same name. Unnamed broadcasts invalidate
   * nothing.
   */
  readonly name?: string | undefined;
  /** Called once, at the retransmit limit or when the broadcast is invalidated or dropped. */
  readonly onFinished?: (() => void) | undefined;
  /** Number of transmissions beyond the retransmit limit. `onFinished` does not wait for them. */
  readonly extraTransmits?: number;
}

export interface BroadcastQueueConfig {
  readonly retransmitMult: number;
  /**
   * Returns the cluster size used for the retransmit limit. Called on every {@link
   * BroadcastQueue.take}.
   */
  readonly clusterSize: () => number;
  /** Maximum queue length. Beyond it, the lowest-priority broadcast is dropped. */
  readonly capacity: number;
}

interface Broadcast extends BroadcastOptions {
  readonly message: Bytes;
  /**
   * Cached `message.length`, which saves an indirection when broadcasts are selected for a packet.
   */
  readonly length: number;
  readonly id: number;
  /** Number of transmissions so far, which is also the index of the broadcast's tier. */
  transmits: number;
  readonly extraTransmits: number;
  /** Undefined once it has been called. */
  onFinished: (() => void) | undefined;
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
  readonly #byName = new Map<string, Broadcast>();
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
  add(message: Bytes, { extraTransmits = 0, onFinished, name }: BroadcastOptions = {}): void {
    const { length } = message;
    const broadcast = {
      message,
      length,
      name,
      onFinished,
      extraTransmits,
      id: ++this.#lastId,
      transmits: 0,
    };
    const replaced = name === undefined ? undefined : this.#byName.get(name);
    if (replaced !== undefined) this.#remove(replaced);
    if (name !== undefined) this.#byName.set(name, broadcast);
    this.#insert(broadcast);
    this.onAdd();
    replaced?.onFinished?.();
    this.prune(this.#config.capacity);
  }

  /** Drops the broadcast with the given name, if one is queued. */
  delete(name: string): void {
    const broadcast = this.#byName.get(name);
    if (broadcast === undefined) return;
    this.#remove(broadcast);
    this.#unindex(broadcast);
    broadcast.onFinished?.();
  }

  /**
   * Returns the messages to transmit in one packet. Their total size, including `overhead` bytes
   * for each, is at most `budget`. Starting with the least transmitted, it picks the longest
   * message that fits, and the newest among equals.
   */
  take(overhead: number, budget: number): Bytes[] {
    if (this.#length === 0) return [];
    const selected = this.#select(overhead, budget);
    const limit = computeRetransmitLimit(this.#config.retransmitMult, this.#config.clusterSize());
    for (const broadcast of selected) {
      broadcast.transmits += 1;
      if (broadcast.transmits < limit + broadcast.extraTransmits) this.#insert(broadcast);
      else this.#unindex(broadcast);
    }
    // Run the callbacks last, because `onFinished` may add to this queue.
    for (const broadcast of selected) {
      if (broadcast.transmits < limit) continue;
      const { onFinished } = broadcast;
      broadcast.onFinished = undefined;
      onFinished?.();
    }
    return selected.map((broadcast) => broadcast.message);
  }

  /**
   * Drops broadcasts until at most `maxLength` remain, and returns how many were dropped. The most
   * transmitted go first, then the shortest, then the oldest.
   */
  prune(maxLength: number): number {
    const dropped: Broadcast[] = [];
    while (this.#length > maxLength) {
      const broadcast = this.#tiers.findLast((tier) => tier.first)?.first as Broadcast;
      this.#remove(broadcast);
      this.#unindex(broadcast);
      dropped.push(broadcast);
    }
    for (const broadcast of dropped) broadcast.onFinished?.();
    return dropped.length;
  }

  /**
   * Removes the broadcasts for one packet. The caller requeues them afterwards, so none is selected
   * twice.
   */
  #select(overhead: number, budget: number): Broadcast[] {
    const selected: Broadcast[] = [];
    let freeBytes = budget - overhead;
    for (const tier of this.#tiers) {
      while (freeBytes > 0) {
        const broadcast = tier.takeLongest(freeBytes);
        if (broadcast === undefined) break;
        selected.push(broadcast);
        this.#bytes -= broadcast.length;
        freeBytes -= broadcast.length + overhead;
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

  #unindex(broadcast: Broadcast): void {
    if (broadcast.name !== undefined) this.#byName.delete(broadcast.name);
  }
}

/** The broadcasts that have the same transmit count. */
class Tier {
  /**
   * One bucket per message length, shortest first. Membership updates have few distinct lengths.
   */
  readonly #buckets: SizeBucket[] = [];

  /** The shortest broadcast, and the oldest among equals. Undefined if the tier is empty. */
  get first(): Broadcast | undefined {
    return this.#buckets[0]?.oldest;
  }

  add(broadcast: Broadcast): void {
    const { length } = broadcast;
    const index = this.#findIndex(length);
    const bucket = this.#buckets[index];
    if (bucket?.length === length) bucket.add(broadcast);
    else this.#buckets.splice(index, 0, new SizeBucket(length, broadcast));
  }

  remove(broadcast: Broadcast): void {
    const index = this.#findIndex(broadcast.length);
    const bucket = this.#buckets[index] as SizeBucket;
    bucket.remove(broadcast);
    this.#dropIfEmpty(index, bucket);
  }

  /**
   * Removes and returns the longest broadcast of at most `length` bytes, and the newest among
   * equals.
   */
  takeLongest(length: number): Broadcast | undefined {
    const buckets = this.#buckets;
    let index = buckets.length - 1;
    // The longest message usually fits, so search only when the packet is nearly full.
    if (index >= 0 && (buckets[index] as SizeBucket).length > length) {
      index = this.#findIndex(length + 1) - 1;
    }
    const bucket = buckets[index];
    if (bucket === undefined) return undefined;
    const newest = bucket.takeNewest();
    this.#dropIfEmpty(index, bucket);
    return newest;
  }

  #dropIfEmpty(index: number, bucket: SizeBucket): void {
    if (bucket.size === 0) this.#buckets.splice(index, 1);
  }

  /**
   * Returns the index of the bucket for `length`, or its insertion point. The search is inlined
   * because it runs for every packet and `binarySearch` is slower.
   */
  #findIndex(length: number): number {
    const buckets = this.#buckets;
    let low = 0;
    let high = buckets.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((buckets[middle] as SizeBucket).length < length) low = middle + 1;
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
class SizeBucket {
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
    else this.#broadcasts.splice(this.#findIndex(id), 0, broadcast);
  }

  remove({ id }: Broadcast): void {
    this.#broadcasts.splice(this.#findIndex(id), 1);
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

  #idAt(index: number): number {
    return (this.#broadcasts[index] as Broadcast).id;
  }

  /** Returns the index of `id`, or its insertion point. */
  #findIndex(id: number): number {
    return binarySearch(this.#first, this.#broadcasts.length, (index) => this.#idAt(index) >= id);
  }
}
