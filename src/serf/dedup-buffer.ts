import type { LamportTime, QueryMessage, UserEventMessage } from "../wire/serf-messages.ts";
import type { SerfBaseContext } from "./base-context.ts";
import type { LamportClock } from "./lamport-clock.ts";

/** The entries for one Lamport time, keyed by their deduplication key. */
export interface LamportSlot<T> {
  readonly ltime: LamportTime;
  readonly entries: ReadonlyMap<string, T>;
}

/**
 * The result of adding an entry. Only `new` entries are delivered and rebroadcast. `ignored` means
 * that the entry predates the `ignoreBefore` time, and `full` that it does not fit even after all
 * older entries have been evicted.
 */
export type DedupResult = "new" | "duplicate" | "old" | "ignored" | "full";

interface WeightedSlot<T> extends LamportSlot<T> {
  readonly entries: Map<string, T>;
  weight: number;
}

/**
 * Deduplicates recent events or queries, using a ring buffer indexed by Lamport time modulo its
 * length.
 *
 * Serf limits the number of slots but not their contents. Here each entry also has a weight, such
 * as its size in bytes, and the total weight is limited. At that limit the oldest slots are
 * evicted, and messages with their Lamport times are then rejected as too old.
 */
export class DedupBuffer<T> {
  readonly #clock: LamportClock;
  /**
   * The ring buffer. It is allocated on first use to save memory in large simulations, where most
   * nodes never need it.
   */
  #slots: (WeightedSlot<T> | undefined)[] = [];
  readonly #length: number;
  readonly #capacity: number;
  /** Total weight of all slots, at most {@link #capacity}. */
  #weight = 0;
  #ignoredBefore: LamportTime = 0;
  #evictedBefore: LamportTime = 0;

  /**
   * `clock` is the Lamport clock that the times belong to. `capacity` limits the total weight of
   * the entries.
   */
  constructor(clock: LamportClock, length: number, capacity: number) {
    this.#clock = clock;
    this.#length = length;
    this.#capacity = capacity;
  }

  /** Total weight of all entries. */
  get weight(): number {
    return this.#weight;
  }

  /**
   * Returns the slots of the latest `count` Lamport times as a ring buffer of that length, which is
   * the format used in a push/pull.
   */
  latest(count: number): (LamportSlot<T> | undefined)[] {
    const ring = new Array<LamportSlot<T> | undefined>(count).fill(undefined);
    const { time } = this.#clock;
    for (let ltime = Math.max(0, time - count); ltime < time; ltime += 1) {
      const slot = this.#slots[ltime % this.#length];
      if (slot?.ltime === ltime) ring[ltime % count] = slot;
    }
    return ring;
  }

  /** Returns the entry that was added with `ltime` and `key`, if it is still buffered. */
  get(ltime: LamportTime, key: string): T | undefined {
    const slot = this.#slots[ltime % this.#length];
    return slot?.ltime === ltime ? slot.entries.get(key) : undefined;
  }

  /** Makes later calls to `add` ignore entries whose Lamport time is before `ltime`. */
  ignoreBefore(ltime: LamportTime): void {
    this.#ignoredBefore = Math.max(this.#ignoredBefore, ltime);
  }

  /**
   * Adds an entry unless it is a duplicate or too old. The clock must not be behind `ltime`.
   */
  add(ltime: LamportTime, key: string, weight: number, entry: T): DedupResult {
    if (ltime < this.#ignoredBefore) return "ignored";
    if (ltime < this.#evictedBefore || ltime < this.#clock.time - this.#length) return "old";
    const index = ltime % this.#length;
    const existing = this.#slots[index];
    if (existing?.ltime === ltime && existing.entries.has(key)) return "duplicate";
    if (existing !== undefined && existing.ltime > ltime) return "old";
    if (existing !== undefined && existing.ltime < ltime) this.#drop(existing);
    if (!this.#evictUntilFits(ltime, weight)) return "full";
    if (this.#slots.length === 0) this.#slots = new Array(this.#length).fill(undefined);
    const slot = this.#slots[index] ?? { ltime, entries: new Map<string, T>(), weight: 0 };
    this.#slots[index] = slot;
    slot.entries.set(key, entry);
    slot.weight += weight;
    this.#weight += weight;
    return "new";
  }

  /**
   * Evicts slots with a Lamport time before `ltime`, oldest first, until an entry of `weight` fits.
   * Returns false if it still does not fit.
   */
  #evictUntilFits(ltime: LamportTime, weight: number): boolean {
    while (this.#weight + weight > this.#capacity) {
      let oldest: WeightedSlot<T> | undefined;
      for (const slot of this.#slots) {
        if (slot !== undefined && slot.ltime < (oldest?.ltime ?? ltime)) oldest = slot;
      }
      if (oldest === undefined) return false;
      this.#drop(oldest);
      this.#evictedBefore = oldest.ltime + 1;
    }
    return true;
  }

  #drop(slot: WeightedSlot<T>): void {
    this.#slots[slot.ltime % this.#length] = undefined;
    this.#weight -= slot.weight;
  }
}

/** Counts and logs a user event or query that was dropped. */
export function recordDroppedMessage(
  { clocks, counters, log }: SerfBaseContext,
  kind: "event" | "query",
  { ltime, name }: UserEventMessage | QueryMessage,
  result: Exclude<DedupResult, "new">,
): void {
  if (result === "duplicate") {
    counters.duplicates += 1;
  } else if (result === "old") {
    counters.tooOld += 1;
    log.warn({}, `received old ${kind} ${name} from time ${ltime} (current: ${clocks[kind].time})`);
  } else if (result === "full") {
    counters.overflows += 1;
    const description = kind === "event" ? "user event" : kind;
    log.warn({ [kind]: name, ltime }, `deduplication buffer is full; dropping ${description}`);
  }
}
