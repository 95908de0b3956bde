import type { Log } from "../../base/log.js";
import type { Meter } from "../../base/meter.js";
import { systemCode } from "../../base/system-texts.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import { isOnlyInPlace } from "../../files/in-place.js";
import {
  compactionBytes,
  compactSnapshot,
  formatRecord,
  type SnapshotRecord,
  type SnapshotTally,
} from "../../serf/snapshot.js";
import { unlessRefused } from "../../system/paths.js";
import { DiskTrouble } from "../../system/system-errors.js";
import type { Schedule } from "../../system/timers.js";
import { encodeText } from "../../wire/text.js";
import { type Handle, type SnapshotDisk, writeAll } from "./snapshot-disk.js";

/** Lines wait so long at most, so that many are written at once. */
const flushInterval: Millis = 500;

/** After a write that failed the next one is tried so much later. */
const retryInterval: Millis = seconds(5);

/** Lines that wait for a disk that takes nothing; beyond, the whole file is to be written anew. */
const maxWaitingBytes = 1_048_576;

/** Where the next file is written before it takes the place of the old one; Serf's name for it. */
export function compactPath(path: string): string {
  return `${path}.compact`;
}

/** What {@link SnapshotFile} works with. */
export interface SnapshotSurroundings {
  readonly disk: SnapshotDisk;
  readonly log: Log;
  /** Hears how long a compaction took. */
  readonly meter?: Meter;
  readonly now: () => Instant;
  readonly schedule: Schedule;
}

/** An open file of which all lines are whole. */
export interface OpenSnapshot {
  /** Without links. */
  readonly path: string;
  /** Its permissions, which the next file gets as well. */
  readonly mode: number;
  file: Handle;
  /** Up to here lines are whole; what follows is to be cut off. */
  length: number;
  /** True if something follows that could not be cut off. */
  torn: boolean;
  /** What the lines add up to. */
  readonly tally: SnapshotTally;
}

/** A new file that is not in place yet. */
interface Compaction {
  readonly file: Handle;
  readonly begunAt: Instant;
  length: number;
  /** Lines that came after it was written; at most what comes during one sync. */
  readonly later: Bytes[];
}

/**
 * The snapshot file of a running agent: lines are appended, and now and then the file is written anew
 * and shorter.
 *
 * A disk that fails does not disturb the agent: what it did not take is tried again later. At every
 * moment the file on disk is what was recorded up to some point, so that the next start, gossipd's or
 * Serf's, can read it wherever this process ends. Serf removes the old file before it renames the new
 * one; here the new one replaces it.
 */
export class SnapshotFile {
  readonly #surroundings: SnapshotSurroundings;
  readonly #open: OpenSnapshot;
  readonly #writing: DiskTrouble;
  readonly #compacting: DiskTrouble;
  /** At most {@link maxWaitingBytes}, if not for one line. */
  #waiting: Bytes[] = [];
  #waitingBytes = 0;
  /** True if lines were given up: only a new file says all. */
  #isBehind = false;
  /** After a compaction that failed: the size from which on the next one is tried. */
  #compactAbove = 0;
  #compaction: Compaction | undefined;
  /** Settles when no compaction is under way any more. */
  #compacted: Promise<void> = Promise.resolve();
  #lastWrite: Instant = Number.NEGATIVE_INFINITY;
  #cancelFlush: (() => void) | undefined;
  /** Nothing may hide a leave: after it the file is not written anew any more. */
  #hasLeft = false;
  #isClosed = false;

  /** Takes `open` over. */
  constructor(open: OpenSnapshot, surroundings: SnapshotSurroundings) {
    this.#surroundings = surroundings;
    this.#open = open;
    const troubleIfNot = (done: string): DiskTrouble =>
      new DiskTrouble(surroundings.log, open.path, {
        begins: `snapshot could not be ${done}`,
        lasts: `snapshot is still not ${done}`,
        ends: `snapshot is ${done} again`,
      });
    this.#writing = troubleIfNot("written");
    this.#compacting = troubleIfNot("compacted");
  }

  /** Adds a record. A leave is safe on disk afterwards, the others are written within half a second. */
  append(record: SnapshotRecord): void {
    const line = formatRecord(record);
    if (line === undefined || this.#isClosed) return;
    this.#open.tally.add(record);
    const bytes = encodeText(line);
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    this.#compaction?.later.push(bytes);
    if (this.#waitingBytes > maxWaitingBytes) {
      this.#dropWaiting();
      this.#isBehind = true;
    }
    if (record.kind === "leave") {
      this.#hasLeft = true;
      this.#flush();
    } else this.#flushSoon();
  }

  /** Writes what waits and closes the file. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelFlush?.();
    this.#writeForGood();
    await this.#compacted;
    this.#surroundings.disk.close(this.#open.file);
  }

  #writeForGood(): void {
    const { disk } = this.#surroundings;
    if (this.#isBehind) this.#tryCompaction(() => this.#rewrite());
    this.#writing.attempt(() => {
      if (this.#hasLines()) this.#writeWaiting();
      disk.syncNow(this.#open.file);
    });
  }

  #flushSoon(): void {
    if (this.#cancelFlush !== undefined || this.#isClosed) return;
    const { now, schedule } = this.#surroundings;
    const isFailing = this.#writing.isOn || (this.#isBehind && this.#compacting.isOn);
    const wait = this.#lastWrite + (isFailing ? retryInterval : flushInterval) - now();
    if (wait <= 0) {
      this.#flush();
      return;
    }
    this.#cancelFlush = schedule(wait, () => {
      this.#cancelFlush = undefined;
      this.#flush();
    });
  }

  #flush(): void {
    this.#lastWrite = this.#surroundings.now();
    if (this.#hasLeft) {
      this.#writeForGood();
    } else {
      if (this.#hasLines()) this.#writing.attempt(() => this.#writeWaiting());
      if (this.#isCompactionDue()) this.#compact();
    }
    if (this.#hasLines() || (this.#isBehind && this.#compaction === undefined)) this.#flushSoon();
  }

  /** True if lines wait to be appended; once some were given up, only a new file helps. */
  #hasLines(): boolean {
    return this.#waiting.length > 0 && !this.#isBehind;
  }

  #writeWaiting(): void {
    const { disk } = this.#surroundings;
    const bytes = Buffer.concat(this.#waiting);
    this.#cutOff();
    try {
      writeAll(disk, this.#open.file, bytes);
    } catch (error) {
      this.#open.torn = true;
      // A disk that takes nothing may not give anything up either: before the next write then.
      unlessRefused(() => this.#cutOff());
      throw error;
    }
    this.#open.length += bytes.length;
    this.#dropWaiting();
  }

  /** The next line must not be glued to one that was not written to its end. */
  #cutOff(): void {
    if (!this.#open.torn) return;
    this.#surroundings.disk.truncate(this.#open.file, this.#open.length);
    this.#open.torn = false;
  }

  #dropWaiting(): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
  }

  #isCompactionDue(): boolean {
    if (this.#isClosed || this.#hasLeft || this.#compaction !== undefined) return false;
    const limit = Math.max(compactionBytes(this.#open.tally.alive.size), this.#compactAbove);
    return this.#isBehind || this.#open.length > limit;
  }

  /** Writes a new file; it takes the place of the old one as soon as it is safe on disk. */
  #compact(): void {
    const isBegun = this.#tryCompaction(() => {
      const compaction = this.#writeNew();
      this.#compaction = compaction;
      this.#compacted = this.#surroundings.disk.sync(compaction.file).then(
        () => this.#conclude(compaction, undefined),
        (error: unknown) => this.#conclude(compaction, error),
      );
    });
    if (!isBegun) this.#postpone();
  }

  #conclude(compaction: Compaction, error: unknown): void {
    this.#compaction = undefined;
    const isDone = this.#tryCompaction(() => {
      if (error !== undefined || this.#isClosed || this.#hasLeft) this.#discard(compaction);
      else this.#putInPlace(compaction);
      if (error !== undefined) throw error;
    });
    if (!isDone) this.#postpone();
  }

  /** If no new file can take the place of the old one, which may be mounted by itself, that one is rewritten. */
  #tryCompaction(step: () => void): boolean {
    return this.#compacting.attempt(() => {
      try {
        step();
      } catch (error) {
        if (!isOnlyInPlace(systemCode(error))) throw error;
        this.#compactInPlace();
      }
    });
  }

  #compactInPlace(): void {
    const { disk, meter, now } = this.#surroundings;
    const begunAt = now();
    const bytes = this.#shortest();
    disk.rewrite(this.#open.path, bytes);
    this.#beginAnew(bytes.length);
    meter?.sample("serf.snapshot.compact", now() - begunAt);
  }

  /** The old file stays, and may become twice as long before the next try. */
  #postpone(): void {
    this.#compactAbove = 2 * this.#open.length;
    if (this.#isBehind) this.#flushSoon();
  }

  /** Compacts at once, while the whole agent waits for the disk. */
  #rewrite(): void {
    const compaction = this.#writeNew();
    this.#orDiscard(compaction, () => this.#surroundings.disk.syncNow(compaction.file));
    this.#putInPlace(compaction);
  }

  #writeNew(): Compaction {
    const { disk, now } = this.#surroundings;
    const begunAt = now();
    const file = disk.create(compactPath(this.#open.path), this.#open.mode);
    const compaction = { file, begunAt, length: 0, later: [] };
    compaction.length = this.#orDiscard(compaction, () => writeAll(disk, file, this.#shortest()));
    return compaction;
  }

  #putInPlace(compaction: Compaction): void {
    const { disk, meter, now } = this.#surroundings;
    this.#orDiscard(compaction, () => {
      compaction.length += writeAll(disk, compaction.file, Buffer.concat(compaction.later));
      disk.rename(compactPath(this.#open.path), this.#open.path);
    });
    const old = this.#open.file;
    this.#open.file = compaction.file;
    this.#beginAnew(compaction.length);
    disk.close(old);
    meter?.sample("serf.snapshot.compact", now() - compaction.begunAt);
  }

  #shortest(): Bytes {
    return encodeText(compactSnapshot(this.#open.tally) + (this.#hasLeft ? "leave\n" : ""));
  }

  /** The file says all that there is to say, in `length` bytes. */
  #beginAnew(length: number): void {
    this.#open.length = length;
    this.#open.torn = false;
    this.#isBehind = false;
    this.#compactAbove = 0;
    this.#dropWaiting();
  }

  /** Takes a step with the new file, and discards that if the step fails. */
  #orDiscard<T>(compaction: Compaction, step: () => T): T {
    try {
      return step();
    } catch (error) {
      this.#discard(compaction);
      throw error;
    }
  }

  #discard({ file }: Compaction): void {
    const { disk } = this.#surroundings;
    disk.close(file);
    disk.remove(compactPath(this.#open.path));
  }
}
