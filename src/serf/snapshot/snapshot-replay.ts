import {
  clockKinds,
  parseSnapshotRecord,
  SnapshotAccumulator,
  type SnapshotState,
} from "./snapshot.ts";

/** The result of replaying a snapshot file. */
export interface SnapshotReplay extends SnapshotState {
  /** Unrecognized lines that were skipped. */
  readonly unknown: readonly string[];
}

/** Maximum number of unrecognized lines to report. Further ones are skipped silently. */
const maxReportedLines = 16;

/**
 * Replays a snapshot file. Text after the last newline is an incomplete write and is ignored. A
 * leave record discards all earlier state unless `rejoinAfterLeave` is set.
 */
export function replaySnapshot(text: string, rejoinAfterLeave: boolean): SnapshotReplay {
  const replayer = new SnapshotReplayer(rejoinAfterLeave);
  replayer.addLines(text);
  return replayer.getResult();
}

/** Replays a snapshot file that arrives in pieces. See {@link replaySnapshot}. */
export class SnapshotReplayer {
  /** Whether no member has been recorded since the last leave record. */
  hasLeft = false;
  readonly #accumulator: SnapshotAccumulator;
  readonly #unknown: string[] = [];
  /** The number of clocks after the file's leading members, or undefined once that part has ended. */
  #leadingClocks: number | undefined = 0;

  constructor(rejoinAfterLeave: boolean) {
    this.#accumulator = new SnapshotAccumulator(rejoinAfterLeave);
  }

  get memberCount(): number {
    return this.#accumulator.alive.size;
  }

  /** Applies the complete lines of `text`. */
  addLines(text: string): void {
    for (const line of text.split("\n").slice(0, -1)) {
      this.#addLine(line);
      this.#detectCompaction(line);
    }
  }

  getResult(): SnapshotReplay {
    const { alive, clock, eventClock, joinedAfterEventClock, queryClock, rewoundFrom } =
      this.#accumulator;
    const unknown = this.#unknown;
    return { alive, joinedAfterEventClock, clock, eventClock, rewoundFrom, queryClock, unknown };
  }

  #addLine(line: string): void {
    const record = parseSnapshotRecord(line);
    if (record === "nothing") return;
    if (record === undefined) {
      if (this.#unknown.length < maxReportedLines) this.#unknown.push(line);
      return;
    }
    this.#accumulator.add(record);
    if (record.kind === "leave") this.hasLeft = true;
    if (record.kind === "alive") this.hasLeft = false;
  }

  /**
   * When Serf compacts a file, it writes the three clocks after the members, however old they are.
   * Those members therefore count as recorded after the event clock.
   */
  #detectCompaction(line: string): void {
    const count = this.#leadingClocks;
    if (count === undefined || (count === 0 && line.startsWith("alive: "))) return;
    this.#leadingClocks = line.startsWith(`${clockKinds[count]}: `) ? count + 1 : undefined;
    if (this.#leadingClocks !== clockKinds.length) return;
    this.#leadingClocks = undefined;
    const { alive, joinedAfterEventClock } = this.#accumulator;
    for (const name of alive.keys()) joinedAfterEventClock.add(name);
  }
}
