import type { Log } from "../../base/log.js";
import type { Meter } from "../../base/meter.js";
import { errnoCode } from "../../base/system-texts.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import { requiresInPlaceWrite } from "../../files/in-place.js";
import {
  compactionThresholdBytes,
  compactSnapshot,
  formatSnapshotRecord,
  type SnapshotAccumulator,
  type SnapshotRecord,
} from "../../serf/snapshot.js";
import { trySyscall } from "../../system/paths.js";
import { DiskErrorTracker } from "../../system/system-errors.js";
import type { Schedule } from "../../system/timers.js";
import { encodeText } from "../../wire/text.js";
import { type Handle, type SnapshotDisk, writeAll } from "./snapshot-disk.js";

/** Maximum time for which lines are buffered, so that writes are batched. */
const flushInterval: Millis = 500;

/** Delay before retrying a failed write. */
const retryInterval: Millis = seconds(5);

/**
 * Maximum size of the write buffer. If it overflows while the disk is failing, the buffer is
 * dropped and the file must be rewritten.
 */
const maxWaitingBytes = 1_048_576;

/** Returns the temporary path used during compaction. Serf uses the same name. */
export function compactPath(path: string): string {
  return `${path}.compact`;
}

export interface SnapshotSurroundings {
  readonly disk: SnapshotDisk;
  readonly log: Log;
  /** Records the duration of compactions. */
  readonly meter?: Meter;
  readonly now: () => Instant;
  readonly schedule: Schedule;
}

/** The state of an open snapshot file. */
export interface OpenSnapshot {
  /** The real path, with symlinks resolved. */
  readonly path: string;
  /** The file mode, which compaction preserves. */
  readonly mode: number;
  file: Handle;
  /** Length of the file up to the end of the last complete line. */
  length: number;
  /** Whether a partial line follows `length` and still has to be truncated. */
  torn: boolean;
  /** The state that results from replaying all records. */
  readonly tally: SnapshotAccumulator;
}

/** A compacted file that has not yet replaced the snapshot. */
interface Compaction {
  readonly file: Handle;
  readonly begunAt: Instant;
  length: number;
  /**
   * Lines appended while the compacted file is being synced. Bounded by the duration of one fsync.
   */
  readonly later: Bytes[];
}

/**
 * The append-only snapshot file of a running agent, with periodic compaction.
 *
 * Disk errors do not affect the agent, and failed writes are retried later. The file on disk always
 * reflects a prefix of the recorded history, so gossipd or Serf can read it after a crash at any
 * point. Compaction renames the new file over the old one, whereas Serf removes the old file first.
 */
export class SnapshotFile {
  readonly #surroundings: SnapshotSurroundings;
  readonly #open: OpenSnapshot;
  readonly #writing: DiskErrorTracker;
  readonly #compacting: DiskErrorTracker;
  /** Lines not yet written. Bounded by {@link maxPendingBytes} plus one line. */
  #waiting: Bytes[] = [];
  #waitingBytes = 0;
  /**
   * Whether buffered lines were dropped, so that only a full rewrite can bring the file up to date.
   */
  #isBehind = false;
  /** After a failed compaction, the file size above which compaction is retried. */
  #compactAbove = 0;
  #compaction: Compaction | undefined;
  /** Settles when the current compaction has finished. */
  #compacted: Promise<void> = Promise.resolve();
  #lastWrite: Instant = Number.NEGATIVE_INFINITY;
  #cancelFlush: (() => void) | undefined;
  /**
   * Whether a leave has been recorded. Background compaction is disabled afterwards, so that it
   * cannot drop the leave.
   */
  #hasLeft = false;
  #isClosed = false;

  /** Takes ownership of `open`. */
  constructor(open: OpenSnapshot, surroundings: SnapshotSurroundings) {
    this.#surroundings = surroundings;
    this.#open = open;
    const troubleIfNot = (done: string): DiskErrorTracker =>
      new DiskErrorTracker(surroundings.log, open.path, {
        failed: `snapshot could not be ${done}`,
        stillFailing: `snapshot is still not ${done}`,
        recovered: `snapshot is ${done} again`,
      });
    this.#writing = troubleIfNot("written");
    this.#compacting = troubleIfNot("compacted");
  }

  /**
   * Appends a record. A leave is synced to disk before this returns. Other records are flushed
   * within 500 ms.
   */
  append(record: SnapshotRecord): void {
    const line = formatSnapshotRecord(record);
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

  /** Flushes pending lines and closes the file. */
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
    const isFailing = this.#writing.isFailing || (this.#isBehind && this.#compacting.isFailing);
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

  /**
   * Whether there are pending lines that can be appended. After lines were dropped, the file has to
   * be rewritten instead.
   */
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
      // The truncate may also fail on a failing disk. It is then retried before the next write.
      trySyscall(() => this.#cutOff());
      throw error;
    }
    this.#open.length += bytes.length;
    this.#dropWaiting();
  }

  /** Removes a partially written line, so that the next line is not appended to it. */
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
    const limit = Math.max(
      compactionThresholdBytes(this.#open.tally.alive.size),
      this.#compactAbove,
    );
    return this.#isBehind || this.#open.length > limit;
  }

  /** Starts a background compaction. The new file replaces the old one once it has been synced. */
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

  /**
   * Runs a compaction step. Falls back to rewriting in place if the file cannot be replaced, for
   * example because it is a bind mount.
   */
  #tryCompaction(step: () => void): boolean {
    return this.#compacting.attempt(() => {
      try {
        step();
      } catch (error) {
        if (!requiresInPlaceWrite(errnoCode(error))) throw error;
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

  /** Backs off after a failed compaction until the file has doubled in size. */
  #postpone(): void {
    this.#compactAbove = 2 * this.#open.length;
    if (this.#isBehind) this.#flushSoon();
  }

  /** Compacts synchronously, blocking the event loop. */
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

  /**
   * Resets the write state after a compaction has produced an up-to-date file of `length` bytes.
   */
  #beginAnew(length: number): void {
    this.#open.length = length;
    this.#open.torn = false;
    this.#isBehind = false;
    this.#compactAbove = 0;
    this.#dropWaiting();
  }

  /** Runs `operation` and discards the compacted file if it throws. */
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
