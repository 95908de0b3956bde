import { type Address, formatAddress, parseIp } from "../base/address.js";
import type { LamportTime } from "../wire/serf-messages.js";

/** What one line of a snapshot file says. */
export type SnapshotRecord =
  | { readonly kind: "alive"; readonly name: string; readonly address: Address }
  | { readonly kind: "not-alive"; readonly name: string }
  | { readonly kind: ClockKind; readonly ltime: LamportTime }
  | { readonly kind: "leave" };

/** The clocks as the file calls them, in its order, and as {@link SnapshotState} does. */
const clocks = {
  clock: "clock",
  "event-clock": "eventClock",
  "query-clock": "queryClock",
} as const;

export type ClockKind = keyof typeof clocks;

const clockKinds = Object.keys(clocks) as readonly ClockKind[];

/** What a snapshot file adds up to. The clocks are the last times that were seen. */
export interface SnapshotState {
  /** Where the members are that were here. */
  readonly alive: ReadonlyMap<string, Address>;
  readonly clock: LamportTime;
  readonly eventClock: LamportTime;
  readonly queryClock: LamportTime;
}

/** A replayed file. */
export interface Replay extends SnapshotState {
  /** Lines that say nothing we understand; they were skipped. */
  readonly unknown: readonly string[];
}

/** Unknown lines that are kept to be reported; the others are only skipped. */
const maxReported = 16;

/**
 * The line of a record, newline included; undefined for a name with a newline, which would be read as
 * other lines (Serf writes it all the same).
 */
export function formatRecord(record: SnapshotRecord): string | undefined {
  if (record.kind === "leave") return "leave\n";
  if ("ltime" in record) return `${record.kind}: ${record.ltime}\n`;
  if (record.name.includes("\n")) return undefined;
  if (record.kind === "not-alive") return `not-alive: ${record.name}\n`;
  return `alive: ${record.name} ${formatAddress(record.address)}\n`;
}

/** The record of a line without its newline; "nothing" for a comment, undefined if it is neither. */
export function parseRecord(line: string): SnapshotRecord | "nothing" | undefined {
  if (line.startsWith("#") || line.startsWith("coordinate: ")) return "nothing";
  if (line === "leave") return { kind: "leave" };
  const [, label, rest = ""] = /^([a-z-]+): (.*)$/s.exec(line) ?? [];
  if (label === "alive") return parseAlive(rest);
  if (label === "not-alive") return { kind: "not-alive", name: rest };
  const kind = clockKinds.find((clock) => clock === label);
  const ltime = /^\d+$/.test(rest) ? Number(rest) : Number.NaN;
  return kind !== undefined && Number.isSafeInteger(ltime) ? { kind, ltime } : undefined;
}

/**
 * What a file adds up to. What follows its last newline was not written to the end and does not count.
 * A leave makes all before it void, unless `rejoinAfterLeave`.
 */
export function replaySnapshot(text: string, rejoinAfterLeave: boolean): Replay {
  const tally = new SnapshotTally(rejoinAfterLeave);
  const unknown: string[] = [];
  for (const line of text.split("\n").slice(0, -1)) {
    const record = parseRecord(line);
    if (record === "nothing") continue;
    if (record !== undefined) tally.add(record);
    else if (unknown.length < maxReported) unknown.push(line);
  }
  const { alive, clock, eventClock, queryClock } = tally;
  return { alive, clock, eventClock, queryClock, unknown };
}

/** The shortest file that says the same: all that are here, then the clocks. */
export function compactSnapshot(state: SnapshotState): string {
  const records: SnapshotRecord[] = [];
  for (const [name, address] of state.alive) records.push({ kind: "alive", name, address });
  for (const kind of clockKinds) records.push({ kind, ltime: state[clocks[kind]] });
  return records.map((record) => formatRecord(record) ?? "").join("");
}

/** The size from which on a file is to be compacted. */
export function compactionBytes(aliveCount: number): number {
  return Math.max(131_072, 256 * aliveCount);
}

/** A name, which may have spaces, and `ip:port` or `[ip]:port`. */
function parseAlive(rest: string): SnapshotRecord | undefined {
  const space = rest.lastIndexOf(" ");
  const place = rest.slice(space + 1);
  const [, bracketed, bare, port] = /^(?:\[([^\]]*)\]|([^:]*)):(\d{1,5})$/.exec(place) ?? [];
  const ip = parseIp(bracketed ?? bare ?? "");
  if (space < 0 || ip === undefined || Number(port) > 65_535) return undefined;
  return { kind: "alive", name: rest.slice(0, space), address: { ip, port: Number(port) } };
}

/** What a snapshot adds up to, record by record. */
export class SnapshotTally implements SnapshotState {
  /** One entry for each name in the records that are read, or for each member that is here. */
  readonly alive = new Map<string, Address>();
  readonly #rejoinAfterLeave: boolean;
  clock: LamportTime = 0;
  eventClock: LamportTime = 0;
  queryClock: LamportTime = 0;

  /** Goes on from `state`. A leave makes all before it void, unless `rejoinAfterLeave`. */
  constructor(rejoinAfterLeave: boolean, state?: SnapshotState) {
    this.#rejoinAfterLeave = rejoinAfterLeave;
    if (state === undefined) return;
    for (const [name, address] of state.alive) this.alive.set(name, address);
    for (const kind of clockKinds) this[clocks[kind]] = state[clocks[kind]];
  }

  add(record: SnapshotRecord): void {
    if (record.kind === "alive") this.alive.set(record.name, record.address);
    else if (record.kind === "not-alive") this.alive.delete(record.name);
    else if (record.kind !== "leave") this[clocks[record.kind]] = record.ltime;
    else if (!this.#rejoinAfterLeave) {
      this.alive.clear();
      for (const kind of clockKinds) this[clocks[kind]] = 0;
    }
  }
}
