import { setLruEntry } from "../base/collections.ts";
import type { Millis } from "../base/units.ts";
import type { ProbeAckedObservation, SwimObservation } from "../swim/observation.ts";
import { type AgentEvent, maxMemberNamesPerEvent } from "./agent-event.ts";

/** Wall-clock time in milliseconds since the Unix epoch. */
export type WallTime = number;

/** Formats a wall-clock time as ISO 8601 in UTC. */
export function formatIsoTime(at: WallTime): string {
  return new Date(at).toISOString();
}

/** An agent event with its sequence number and timestamp. */
export interface EventHistoryEntry {
  /** Sequence number. Starts at 1 and increases by one per event. */
  readonly seq: number;
  readonly at: WallTime;
  /** The recorded agent event, under its name in the HTTP API. */
  readonly deed: AgentEvent;
}

export interface RttSample {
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
const maxRttSamples = 64;

/**
 * Maximum number of members with RTT samples. The least recently probed member is evicted first.
 */
const maxRttMembers = 2_048;

type HistoryListener = (entry: EventHistoryEntry) => void;

/**
 * A bounded, ordered history of one agent's recent events. The oldest entries are evicted first.
 */
export class EventHistory {
  readonly #wallClock: () => WallTime;
  readonly #capacity: number;
  /**
   * The entries, oldest first. The array grows to twice `#capacity` before it is trimmed, but
   * readers see only the last `#capacity` entries.
   */
  #entries: EventHistoryEntry[] = [];
  #lastSeq = 0;
  readonly #rttSamples = new Map<string, RttSample[]>();
  readonly #listeners = new Set<HistoryListener>();
  readonly #rttListeners = new Set<(rtt: Millis) => void>();

  constructor(wallClock: () => WallTime, capacity = maxEntries) {
    this.#wallClock = wallClock;
    this.#capacity = capacity;
  }

  /**
   * Records an observation of the failure detector. Acks are stored as RTT samples instead of
   * history entries.
   */
  observe(observation: SwimObservation): void {
    if (observation.kind === "acked") this.#recordRttSample(observation);
    else this.record(observation);
  }

  record(event: AgentEvent): void {
    const entry = { seq: ++this.#lastSeq, at: this.#wallClock(), deed: event };
    if (!isTransient(event)) this.#entries.push(entry);
    if (this.#entries.length >= 2 * this.#capacity) {
      this.#entries = this.#entries.slice(-this.#capacity);
    }
    for (const listener of this.#listeners) listener(entry);
  }

  /** Returns the entries recorded at or after `at`, oldest first. */
  since(at: WallTime): readonly EventHistoryEntry[] {
    const retained = this.#entries.slice(-this.#capacity);
    const first = retained.findIndex((entry) => entry.at >= at);
    return first < 0 ? [] : retained.slice(first);
  }

  /** Returns the RTT samples for `node`, oldest first. */
  getRttSamples(node: string): readonly RttSample[] {
    return [...(this.#rttSamples.get(node) ?? [])];
  }

  getLastRttSample(node: string): RttSample | undefined {
    return this.#rttSamples.get(node)?.at(-1);
  }

  /** Releases the RTT samples of members that have been reaped. */
  forgetRttSamples(members: readonly { readonly name: string }[]): void {
    for (const { name } of members) this.#rttSamples.delete(name);
  }

  /** Calls `listener` for every new entry. Returns a function that unsubscribes it. */
  subscribe(listener: HistoryListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls `listener` with the RTT of every subsequent acked ping. */
  subscribeToRtt(listener: (rtt: Millis) => void): void {
    this.#rttListeners.add(listener);
  }

  #recordRttSample({ node, rtt }: ProbeAckedObservation): void {
    for (const listener of this.#rttListeners) listener(rtt);
    const samples = this.#rttSamples.get(node) ?? [];
    samples.push({ at: this.#wallClock(), rtt });
    if (samples.length > maxRttSamples) samples.shift();
    setLruEntry(this.#rttSamples, node, samples, maxRttMembers);
  }
}

/**
 * Returns true for successful query handler runs, which are emitted to listeners but not stored. A
 * query that is answered every second would evict all other entries, and the handler journal
 * already records these runs.
 */
function isTransient(event: AgentEvent): boolean {
  return (
    event.kind === "handler" && event.event.startsWith("query:") && event.failure === undefined
  );
}

/**
 * Returns the entries that concern `node`. Entries whose member list was truncated are included,
 * because they may concern it.
 */
export function filterHistoryByNode(
  entries: readonly EventHistoryEntry[],
  node: string,
): readonly EventHistoryEntry[] {
  return entries.filter(({ deed: event }) =>
    "node" in event
      ? event.node === node
      : event.count > maxMemberNamesPerEvent || event.nodes.includes(node),
  );
}
