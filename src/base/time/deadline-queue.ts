import type { Instant } from "../units.ts";

/**
 * A priority queue of items ordered by due time. Items with the same time are dequeued in insertion
 * order.
 *
 * The binary heap is stored in parallel numeric arrays (time, sequence number, slot). The items
 * stay in their slots in `#items` and never move, which keeps the queue cheap with hundreds of
 * thousands of simulated packets in flight.
 */
export class DeadlineQueue<Item> {
  /**
   * Due times in heap order. Like the other arrays, it never shrinks, so its length is the peak
   * queue length.
   */
  readonly #times: Instant[] = [];
  readonly #sequences: number[] = [];
  readonly #slots: number[] = [];
  readonly #items: (Item | undefined)[] = [];
  readonly #freeSlots: number[] = [];
  #length = 0;
  #lastSequence = 0;

  get length(): number {
    return this.#length;
  }

  /** Due time of the earliest item, or Infinity if the queue is empty. */
  get nextAt(): Instant {
    return this.#length === 0 ? Number.POSITIVE_INFINITY : (this.#times[0] as number);
  }

  add(at: Instant, item: Item): void {
    const slot = this.#freeSlots.pop() ?? this.#items.length;
    this.#items[slot] = item;
    this.#length += 1;
    this.#lastSequence += 1;
    this.#siftUp(at, this.#lastSequence, slot);
  }

  /** Removes and returns the earliest item, or undefined if the queue is empty. */
  pop(): Item | undefined {
    if (this.#length === 0) return undefined;
    const slot = this.#slots[0] as number;
    const item = this.#items[slot];
    this.#items[slot] = undefined;
    this.#freeSlots.push(slot);
    this.#length -= 1;
    if (this.#length > 0) this.#siftDown();
    return item;
  }

  /** Removes the items for which `keep` returns false. The others keep their order. */
  retain(keep: (item: Item) => boolean): void {
    const kept: [Instant, Item][] = [];
    while (this.#length > 0) {
      const at = this.nextAt;
      const item = this.pop() as Item;
      if (keep(item)) kept.push([at, item]);
    }
    for (const [at, item] of kept) this.add(at, item);
  }

  #siftUp(time: Instant, sequence: number, slot: number): void {
    let index = this.#length - 1;
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (!this.#isLater(parent, time, sequence)) break;
      this.#move(parent, index);
      index = parent;
    }
    this.#put(index, time, sequence, slot);
  }

  /** Moves the last entry to the root and sifts it down. */
  #siftDown(): void {
    const length = this.#length;
    const time = this.#times[length] as number;
    const sequence = this.#sequences[length] as number;
    const slot = this.#slots[length] as number;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child >= length) break;
      const right = child + 1;
      if (
        right < length &&
        this.#isLater(child, this.#times[right] as number, this.#sequences[right] as number)
      ) {
        child = right;
      }
      if (this.#isLater(child, time, sequence)) break;
      this.#move(child, index);
      index = child;
    }
    this.#put(index, time, sequence, slot);
  }

  #isLater(index: number, time: Instant, sequence: number): boolean {
    const entryTime = this.#times[index] as number;
    return entryTime === time ? (this.#sequences[index] as number) > sequence : entryTime > time;
  }

  #move(from: number, to: number): void {
    this.#times[to] = this.#times[from] as number;
    this.#sequences[to] = this.#sequences[from] as number;
    this.#slots[to] = this.#slots[from] as number;
  }

  #put(index: number, time: Instant, sequence: number, slot: number): void {
    this.#times[index] = time;
    this.#sequences[index] = sequence;
    this.#slots[index] = slot;
  }
}
