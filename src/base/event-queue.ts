import type { Instant } from "./units.js";

/**
 * A priority queue of items ordered by due time. Items with the same time are dequeued in insertion
 * order.
 *
 * The binary heap is stored in parallel numeric arrays (time, sequence number, slot). The items
 * stay in their slots in `#items` and never move, which keeps the queue cheap with hundreds of
 * thousands of simulated packets in flight.
 */
export class EventQueue<Item> {
  /** The arrays never shrink, so their length is the peak queue length. */
  readonly #times: Instant[] = [];
  readonly #orders: number[] = [];
  readonly #places: number[] = [];
  readonly #items: (Item | undefined)[] = [];
  readonly #freePlaces: number[] = [];
  #length = 0;
  #order = 0;

  get length(): number {
    return this.#length;
  }

  /** Due time of the earliest item, or Infinity if the queue is empty. */
  get nextAt(): Instant {
    return this.#length === 0 ? Number.POSITIVE_INFINITY : (this.#times[0] as number);
  }

  add(at: Instant, item: Item): void {
    const place = this.#freePlaces.pop() ?? this.#items.length;
    this.#items[place] = item;
    this.#length += 1;
    this.#order += 1;
    this.#siftUp(at, this.#order, place);
  }

  /** Removes and returns the earliest item, or undefined if the queue is empty. */
  take(): Item | undefined {
    if (this.#length === 0) return undefined;
    const place = this.#places[0] as number;
    const item = this.#items[place];
    this.#items[place] = undefined;
    this.#freePlaces.push(place);
    this.#length -= 1;
    if (this.#length > 0) this.#siftDown();
    return item;
  }

  #siftUp(time: Instant, order: number, place: number): void {
    let index = this.#length - 1;
    while (index > 0) {
      const above = (index - 1) >> 1;
      if (!this.#isLater(above, time, order)) break;
      this.#move(above, index);
      index = above;
    }
    this.#put(index, time, order, place);
  }

  /** Moves the last entry to the root and sifts it down. */
  #siftDown(): void {
    const length = this.#length;
    const time = this.#times[length] as number;
    const order = this.#orders[length] as number;
    const place = this.#places[length] as number;
    let index = 0;
    for (;;) {
      let below = 2 * index + 1;
      if (below >= length) break;
      const right = below + 1;
      if (
        right < length &&
        this.#isLater(below, this.#times[right] as number, this.#orders[right] as number)
      ) {
        below = right;
      }
      if (this.#isLater(below, time, order)) break;
      this.#move(below, index);
      index = below;
    }
    this.#put(index, time, order, place);
  }

  #isLater(index: number, time: Instant, order: number): boolean {
    const other = this.#times[index] as number;
    return other === time ? (this.#orders[index] as number) > order : other > time;
  }

  #move(from: number, to: number): void {
    this.#times[to] = this.#times[from] as number;
    this.#orders[to] = this.#orders[from] as number;
    this.#places[to] = this.#places[from] as number;
  }

  #put(index: number, time: Instant, order: number, place: number): void {
    this.#times[index] = time;
    this.#orders[index] = order;
    this.#places[index] = place;
  }
}
