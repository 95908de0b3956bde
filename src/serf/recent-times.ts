import type { LamportTime, QueryMessage, UserEventMessage } from "../wire/serf-messages.js";
import type { SerfBaseContext } from "./base-context.js";
import type { LamportClock } from "./lamport.js";

/** Everything of one Lamport time, by what tells one thing from the other. */
export interface LamportSlot<T> {
  readonly ltime: LamportTime;
  readonly entries: ReadonlyMap<string, T>;
}

/**
 * What became of an entry. Only `new` ones are delivered and spread; `ignored` is before the time
 * from which we listen, `full` means that there is no room even without older times.
 */
export type Novelty = "new" | "duplicate" | "old" | "ignored" | "full";

interface WeighedSlot<T> extends LamportSlot<T> {
  readonly entries: Map<string, T>;
  weight: number;
}

/**
 * What was said at the latest Lamport times, so that each thing is taken once: a ring with one slot for every
 * time modulo its length.
 *
 * Serf bounds the slots but not what is in them. Here all entries together have a bound as well: when
 * it is reached the oldest times are forgotten, and from then on they count as too old.
 */
export class RecentTimes<T> {
  readonly #clock: LamportClock;
  /** Made with the first entry: thousands of simulated members never have one. */
  #slots: (WeighedSlot<T> | undefined)[] = [];
  readonly #length: number;
  readonly #capacity: number;
  /** The sum over all slots; at most {@link #capacity}. */
  #weight = 0;
  #ignoredBefore: LamportTime = 0;
  #forgottenBefore: LamportTime = 0;

  /** `clock` is the one that the times are of; `capacity` bounds the weights of all entries. */
  constructor(clock: LamportClock, length: number, capacity: number) {
    this.#clock = clock;
    this.#length = length;
    this.#capacity = capacity;
  }

  /** The sum of the weights of all entries. */
  get weight(): number {
    return this.#weight;
  }

  /** The latest `count` times, as a ring of that length; a push/pull shows it to others. */
  latest(count: number): (LamportSlot<T> | undefined)[] {
    const ring = new Array<LamportSlot<T> | undefined>(count).fill(undefined);
    const { time } = this.#clock;
    for (let ltime = Math.max(0, time - count); ltime < time; ltime += 1) {
      const slot = this.#slots[ltime % this.#length];
      if (slot?.ltime === ltime) ring[ltime % count] = slot;
    }
    return ring;
  }

  /** What was said before `ltime` does not concern us. */
  ignoreBefore(ltime: LamportTime): void {
    this.#ignoredBefore = Math.max(this.#ignoredBefore, ltime);
  }

  /** Takes in what was said at `ltime`, which the clock has witnessed already. */
  add(ltime: LamportTime, identity: string, weight: number, entry: T): Novelty {
    if (ltime < this.#ignoredBefore) return "ignored";
    if (ltime < this.#forgottenBefore || ltime < this.#clock.time - this.#length) return "old";
    const index = ltime % this.#length;
    const present = this.#slots[index];
    if (present?.ltime === ltime && present.entries.has(identity)) return "duplicate";
    if (present !== undefined && present.ltime > ltime) return "old";
    if (present !== undefined && present.ltime < ltime) this.#drop(present);
    if (!this.#makeRoom(ltime, weight)) return "full";
    if (this.#slots.length === 0) this.#slots = new Array(this.#length).fill(undefined);
    const slot = this.#slots[index] ?? { ltime, entries: new Map<string, T>(), weight: 0 };
    this.#slots[index] = slot;
    slot.entries.set(identity, entry);
    slot.weight += weight;
    this.#weight += weight;
    return "new";
  }

  /** Forgets times before `ltime`, oldest first, until `weight` fits; false if it never does. */
  #makeRoom(ltime: LamportTime, weight: number): boolean {
    while (this.#weight + weight > this.#capacity) {
      let oldest: WeighedSlot<T> | undefined;
      for (const slot of this.#slots) {
        if (slot !== undefined && slot.ltime < (oldest?.ltime ?? ltime)) oldest = slot;
      }
      if (oldest === undefined) return false;
      this.#drop(oldest);
      this.#forgottenBefore = oldest.ltime + 1;
    }
    return true;
  }

  #drop(slot: WeighedSlot<T>): void {
    this.#slots[slot.ltime % this.#length] = undefined;
    this.#weight -= slot.weight;
  }
}

/** Counts and logs why a user event or a query is not taken in. */
export function noteDropped(
  { clocks, counters, log }: SerfBaseContext,
  kind: "event" | "query",
  { ltime, name }: UserEventMessage | QueryMessage,
  novelty: Exclude<Novelty, "new">,
): void {
  if (novelty === "duplicate") {
    counters.duplicates += 1;
  } else if (novelty === "old") {
    counters.tooOld += 1;
    log.warn({}, `received old ${kind} ${name} from time ${ltime} (current: ${clocks[kind].time})`);
  } else if (novelty === "full") {
    counters.overflows += 1;
    const what = kind === "event" ? "user event" : kind;
    log.warn({ [kind]: name, ltime }, `no room to remember a ${what}`);
  }
}
