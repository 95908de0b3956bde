import { type Address, formatAddress, parseIp } from "../../base/cluster/address.ts";
import type { LamportTime } from "../../wire/serf-messages.ts";

/** One line of a snapshot file. */
export type SnapshotRecord =
  | { readonly kind: "alive"; readonly name: string; readonly address: Address }
  | { readonly kind: "not-alive"; readonly name: string }
  | { readonly kind: SnapshotClockKind; readonly ltime: LamportTime }
  | { readonly kind: "leave" };

/** Maps each clock's name in the file to its {@link SnapshotState} field, in Serf's order. */
const clockFields = {
  clock: "clock",
  "event-clock": "eventClock",
  "query-clock": "queryClock",
} as const;

export type SnapshotClockKind = keyof typeof clockFields;

export const clockKinds = Object.keys(clockFields) as readonly SnapshotClockKind[];

/** The state obtained by replaying a snapshot file. Each clock holds the last witnessed time. */
export interface SnapshotState {
  /** Addresses of the members that were alive, keyed by name. */
  readonly alive: ReadonlyMap<string, Address>;
  /** The names in `alive` that were recorded after the event clock. See {@link coversSkippedEvents}. */
  readonly joinedAfterEventClock: ReadonlySet<string>;
  readonly clock: LamportTime;
  readonly eventClock: LamportTime;
  /**
   * The highest earlier value of the event clock, if the clock was moved back and has not caught up.
   * The events between the two times were received, but left to the next start.
   */
  readonly rewoundFrom?: LamportTime | undefined;
  readonly queryClock: LamportTime;
}

/**
 * Formats a record as a newline-terminated line. Returns undefined if the name contains a newline,
 * which would corrupt the file. Serf writes such names anyway.
 */
export function formatSnapshotRecord(record: SnapshotRecord): string | undefined {
  if (record.kind === "leave") return "leave\n";
  if ("ltime" in record) return `${record.kind}: ${record.ltime}\n`;
  if (record.name.includes("\n")) return undefined;
  if (record.kind === "not-alive") return `not-alive: ${record.name}\n`;
  return `alive: ${record.name} ${formatAddress(record.address)}\n`;
}

/**
 * Parses one line, without its newline. Returns "nothing" for a comment or legacy coordinate line,
 * and undefined if the line is not recognized.
 */
export function parseSnapshotRecord(line: string): SnapshotRecord | "nothing" | undefined {
  if (line.startsWith("#")) return "nothing";
  if (line === "leave") return { kind: "leave" };
  const labelEnd = line.indexOf(": ");
  if (labelEnd < 0) return undefined;
  const label = line.slice(0, labelEnd);
  const rest = line.slice(labelEnd + ": ".length);
  if (label === "alive") return parseAlive(rest);
  if (label === "not-alive") return { kind: "not-alive", name: rest };
  if (label === "coordinate") return "nothing";
  const kind = clockKinds.find((clock) => clock === label);
  const ltime = /^\d+$/.test(rest) ? Number(rest) : Number.NaN;
  return kind !== undefined && Number.isSafeInteger(ltime) ? { kind, ltime } : undefined;
}

/**
 * Whether every user event after the snapshot's event clock is new to the node `name`.
 *
 * A snapshot need not record the events that were skipped at a join, and Serf's does not. Every run
 * starts by recording the local node, so an event clock after that record is past those events.
 */
export function coversSkippedEvents(state: SnapshotState, name: string): boolean {
  return state.alive.has(name) && !state.joinedAfterEventClock.has(name);
}

/** Returns the time of the latest user event that the node has received, whether or not it was handled. */
export function getHighestEventClock({ eventClock, rewoundFrom }: SnapshotState): LamportTime {
  return rewoundFrom ?? eventClock;
}

/** Serializes `state` as a compacted snapshot file. The event clock keeps its place among the members. */
export function formatCompactedSnapshot(state: SnapshotState): string {
  const before: SnapshotRecord[] = [];
  const after: SnapshotRecord[] = [];
  for (const [name, address] of state.alive)
    (state.joinedAfterEventClock.has(name) ? after : before).push({ kind: "alive", name, address });
  if (state.rewoundFrom !== undefined)
    before.push({ kind: "event-clock", ltime: state.rewoundFrom });
  const records: SnapshotRecord[] = [
    ...before,
    { kind: "event-clock", ltime: state.eventClock },
    ...after,
    { kind: "clock", ltime: state.clock },
    { kind: "query-clock", ltime: state.queryClock },
  ];
  return records.map((record) => formatSnapshotRecord(record) ?? "").join("");
}

/** Returns the file size at which the snapshot should be compacted. */
export function getCompactionThresholdBytes(aliveCount: number): number {
  return Math.max(131_072, 256 * aliveCount);
}

/** Parses a name, which may contain spaces, followed by `ip:port` or `[ip]:port`. */
function parseAlive(rest: string): SnapshotRecord | undefined {
  const space = rest.lastIndexOf(" ");
  const hostPort = rest.slice(space + 1);
  const [, bracketed, bare, port] = /^(?:\[([^\]]*)\]|([^:]*)):(\d{1,5})$/.exec(hostPort) ?? [];
  const ip = parseIp(bracketed ?? bare ?? "");
  if (space < 0 || ip === undefined || Number(port) > 65_535) return undefined;
  return { kind: "alive", name: rest.slice(0, space), address: { ip, port: Number(port) } };
}

/** Builds a {@link SnapshotState} by applying records one at a time. */
export class SnapshotAccumulator implements SnapshotState {
  /**
   * Addresses of the members that were alive, keyed by name. Its size is bounded by the number of
   * names in the applied records.
   */
  readonly alive = new Map<string, Address>();
  /** Replaced at every event clock, which is much faster than clearing a long-lived set. */
  joinedAfterEventClock = new Set<string>();
  readonly #rejoinAfterLeave: boolean;
  clock: LamportTime = 0;
  eventClock: LamportTime = 0;
  rewoundFrom: LamportTime | undefined;
  queryClock: LamportTime = 0;

  /**
   * Starts from `state`, if given. A leave record discards all earlier state unless
   * `rejoinAfterLeave` is set.
   */
  constructor(rejoinAfterLeave: boolean, state?: SnapshotState) {
    this.#rejoinAfterLeave = rejoinAfterLeave;
    if (state === undefined) return;
    for (const [name, address] of state.alive) this.alive.set(name, address);
    for (const name of state.joinedAfterEventClock) this.joinedAfterEventClock.add(name);
    for (const kind of clockKinds) this[clockFields[kind]] = state[clockFields[kind]];
    this.rewoundFrom = state.rewoundFrom;
  }

  add(record: SnapshotRecord): void {
    if (record.kind === "alive") {
      this.alive.set(record.name, record.address);
      this.joinedAfterEventClock.add(record.name);
    } else if (record.kind === "not-alive") {
      this.alive.delete(record.name);
      this.joinedAfterEventClock.delete(record.name);
    } else if (record.kind === "event-clock") {
      const highest = getHighestEventClock(this);
      this.rewoundFrom = record.ltime < highest ? highest : undefined;
      this.eventClock = record.ltime;
      this.joinedAfterEventClock = new Set();
    } else if (record.kind !== "leave") {
      this[clockFields[record.kind]] = record.ltime;
    } else if (!this.#rejoinAfterLeave) {
      this.alive.clear();
      this.joinedAfterEventClock.clear();
      for (const kind of clockKinds) this[clockFields[kind]] = 0;
      this.rewoundFrom = undefined;
    }
  }
}
