import { lruSet } from "../base/collections.js";
import type { Millis } from "../base/units.js";
import type { Observation, ProbeAcked } from "../swim/observation.js";
import { type Deed, maxNamed } from "./deed.js";

/** Wall-clock time in milliseconds since the Unix epoch. */
export type WallTime = number;

/** Formats a wall-clock time as ISO 8601 in UTC. */
export function isoTime(at: WallTime): string {
  return new Date(at).toISOString();
}

/** An agent event with its sequence number and timestamp. */
export interface Entry {
  /** Sequence number. Starts at 1 and increases by one per event. */
  readonly seq: number;
  readonly at: WallTime;
  /** The recorded event. The key `deed` is part of the public JSON format. */
  readonly deed: Deed;
}

export interface RoundTrip {
  readonly at: WallTime;
  readonly rtt: Millis;
}

/**
 * Maximum number of history entries. At a few hundred bytes each, they use less than a megabyte.
 */
const maxEntries = 4_096;

/**
 * Maximum number of RTT samples per member. With one probe per second in a five-node cluster, this
 * covers a few minutes.
 */
const maxRoundTrips = 64;

/**
 * Maximum number of members with RTT samples. The least recently probed member is evicted first.
 */
const maxTimed = 2_048;

type EntrySink = (entry: Entry) => void;

/**
 * A bounded, ordered history of one agent's recent events. The oldest entries are evicted first.
 */
export class Chronicle {
  readonly #wallClock: () => WallTime;
  readonly #capacity: number;
  /**
   * Grows to twice `#capacity` before it is trimmed. Only the last `#capacity` entries are visible
   * to readers.
   */
  #entries: Entry[] = [];
  #lastSeq = 0;
  readonly #roundTrips = new Map<string, RoundTrip[]>();
  readonly #sinks = new Set<EntrySink>();
  readonly #rttSinks = new Set<(rtt: Millis) => void>();

  constructor(wallClock: () => WallTime, capacity = maxEntries) {
    this.#wallClock = wallClock;
    this.#capacity = capacity;
  }

  /**
   * Records an observation of the failure detector. Acks are stored as RTT samples instead of
   * history entries.
   */
  observe(observation: Observation): void {
    if (observation.kind === "acked") this.#time(observation);
    else this.note(observation);
  }

  note(deed: Deed): void {
    const entry = { seq: ++this.#lastSeq, at: this.#wallClock(), deed };
    if (!isFleeting(deed)) this.#entries.push(entry);
    if (this.#entries.length >= 2 * this.#capacity) {
      this.#entries = this.#entries.slice(-this.#capacity);
    }
    for (const sink of this.#sinks) sink(entry);
  }

  /** Returns the entries recorded at or after `at`, oldest first. */
  since(at: WallTime): readonly Entry[] {
    const kept = this.#entries.slice(-this.#capacity);
    const first = kept.findIndex((entry) => entry.at >= at);
    return first < 0 ? [] : kept.slice(first);
  }

  /** Returns the RTT samples for `node`, oldest first. */
  roundTrips(node: string): readonly RoundTrip[] {
    return [...(this.#roundTrips.get(node) ?? [])];
  }

  lastRoundTrip(node: string): RoundTrip | undefined {
    return this.#roundTrips.get(node)?.at(-1);
  }

  /** Calls `listener` for every new entry. Returns a function that unsubscribes it. */
  follow(sink: EntrySink): () => void {
    this.#sinks.add(sink);
    return () => this.#sinks.delete(sink);
  }

  /** Calls `listener` with the RTT of every subsequent acked ping. */
  followRoundTrips(sink: (rtt: Millis) => void): void {
    this.#rttSinks.add(sink);
  }

  #time({ node, rtt }: ProbeAcked): void {
    for (const sink of this.#rttSinks) sink(rtt);
    const kept = this.#roundTrips.get(node) ?? [];
    kept.push({ at: this.#wallClock(), rtt });
    if (kept.length > maxRoundTrips) kept.shift();
    lruSet(this.#roundTrips, node, kept, maxTimed);
  }
}

/**
 * Returns true for events that are emitted to listeners but not stored. Queries that are answered
 * every second would evict everything else, and the handler journal already records them.
 */
function isFleeting(deed: Deed): boolean {
  return deed.kind === "handler" && deed.event.startsWith("query:") && deed.failure === undefined;
}

/**
 * Returns the entries that concern `node`. Entries whose member list was truncated are included,
 * because they may concern it.
 */
export function entriesAbout(entries: readonly Entry[], node: string): readonly Entry[] {
  return entries.filter(({ deed }) =>
    "node" in deed ? deed.node === node : deed.count > maxNamed || deed.nodes.includes(node),
  );
}
