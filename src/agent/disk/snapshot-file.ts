import type { StructuredLogger } from "../../base/log.js";
import type { MetricsRecorder } from "../../base/metrics-recorder.js";
import { getErrnoCode } from "../../base/system-errors.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import {
  formatCompactedSnapshot,
  formatSnapshotRecord,
  getCompactionThresholdBytes,
  type SnapshotAccumulator,
  type SnapshotRecord,
} from "../../serf/snapshot/snapshot.js";
import { trySyscall } from "../../system/paths.js";
import { DiskErrorTracker } from "../../system/system-errors.js";
import type { TimeoutScheduler } from "../../system/timers.js";
import { requiresInPlaceWrite } from "../../system/write-in-place.js";
import { encodeText } from "../../wire/text.js";
import { type FileDescriptor, type SnapshotFileSystem, writeAllBytes } from "./snapshot-disk.js";

/** Maximum time for which lines are buffered, so that writes are batched. */
const flushInterval: Millis = 500;

/** Delay before retrying a failed write. */
const retryInterval: Millis = seconds(5);

/**
 * Maximum size of the write buffer. If it overflows while the disk is failing, the buffer is
 * dropped and the file must be rewritten.
 */
const maxPendingBytes = 1_048_576;

/** Returns the temporary path used during compaction. Serf uses the same name. */
export function getSnapshotCompactionPath(path: string): string {
  return `${path}.compact`;
}

export interface SnapshotFileDeps {
  readonly disk: SnapshotFileSystem;
  readonly log: StructuredLogger;
  /** Records the duration of compactions. */
  readonly meter?: MetricsRecorder;
  readonly now: () => Instant;
  readonly schedule: TimeoutScheduler;
}

/** The state of an open snapshot file. */
export interface OpenSnapshotState {
  /** The real path, with symlinks resolved. */
  readonly path: string;
  /** The file mode, which compaction preserves. */
  readonly mode: number;
  file: FileDescriptor;
  /** Length of the file up to the end of the last complete line. */
  length: number;
  /** Whether a partial line follows `length` and still has to be truncated. */
  hasPartialLine: boolean;
  /** The state that results from replaying all records. */
  readonly accumulator: SnapshotAccumulator;
}

/** A compacted file that has not yet replaced the snapshot. */
interface Compaction {
  readonly file: FileDescriptor;
  readonly startedAt: Instant;
  length: number;
  /**
   * Lines appended to the snapshot while the compacted file is being synced. The list grows only
   * for the duration of one fsync.
   */
  readonly backlog: Bytes[];
}

/**
 * The append-only snapshot file of a running agent, with periodic compaction.
 *
 * Disk errors do not affect the agent, and failed writes are retried later. The file on disk always
 * reflects a prefix of the recorded history, so gossipd or Serf can read it after a crash at any
 * point. Compaction renames the new file over the old one, whereas Serf removes the old file first.
 */
export class SnapshotFile {
  readonly #deps: SnapshotFileDeps;
  readonly #open: OpenSnapshotState;
  readonly #writeErrors: DiskErrorTracker;
  readonly #compactionErrors: DiskErrorTracker;
  /** Lines not yet written. Bounded by {@link maxPendingBytes} plus one line. */
  #pending: Bytes[] = [];
  #pendingBytes = 0;
  /**
   * Whether buffered lines were dropped, so that only a full rewrite can bring the file up to date.
   */
  #needsRewrite = false;
  /** After a failed compaction, the file size above which compaction is retried. */
  #compactionRetryBytes = 0;
  #compaction: Compaction | undefined;
  /** Settles when the current compaction has finished. */
  #compacted: Promise<void> = Promise.resolve();
  #lastWrite: Instant = Number.NEGATIVE_INFINITY;
  #cancelFlush: (() => void) | undefined;
  /**
   * Whether the local member's leave has been recorded. Background compaction is disabled
   * afterwards, because it could drop the leave record.
   */
  #hasLeft = false;
  #isClosed = false;

  /** Takes ownership of `open`. */
  constructor(open: OpenSnapshotState, deps: SnapshotFileDeps) {
    this.#deps = deps;
    this.#open = open;
    const createTracker = (action: string): DiskErrorTracker =>
      new DiskErrorTracker(deps.log, open.path, {
        failed: `failed to ${action} snapshot`,
        stillFailing: `still unable to ${action} snapshot`,
        recovered: `able to ${action} snapshot again`,
      });
    this.#writeErrors = createTracker("write");
    this.#compactionErrors = createTracker("compact");
  }

  /**
   * Appends a record. A leave is synced to disk before this returns. An event clock is written at
   * once, so that an agent that is killed does not handle the event again. Other records are flushed
   * within 500 ms.
   */
  append(record: SnapshotRecord): void {
    const line = formatSnapshotRecord(record);
    if (line === undefined || this.#isClosed) return;
    this.#open.accumulator.add(record);
    const bytes = encodeText(line);
    this.#pending.push(bytes);
    this.#pendingBytes += bytes.length;
    this.#compaction?.backlog.push(bytes);
    if (this.#pendingBytes > maxPendingBytes) {
      this.#clearPending();
      this.#needsRewrite = true;
    }
    if (record.kind === "leave") {
      this.#hasLeft = true;
      this.#flush();
    } else if (record.kind === "event-clock" && !this.#isFailing) this.#flush();
    else this.#scheduleFlush();
  }

  /** Flushes pending lines and closes the file. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelFlush?.();
    this.#flushAndSync();
    await this.#compacted;
    this.#deps.disk.close(this.#open.file);
  }

  #flushAndSync(): void {
    const { disk } = this.#deps;
    if (this.#needsRewrite) this.#tryCompaction(() => this.#compactSync());
    this.#writeErrors.attempt(() => {
      if (this.#hasPendingLines()) this.#writePending();
      disk.syncNow(this.#open.file);
    });
  }

  get #isFailing(): boolean {
    return this.#writeErrors.isFailing || (this.#needsRewrite && this.#compactionErrors.isFailing);
  }

  #scheduleFlush(): void {
    if (this.#cancelFlush !== undefined || this.#isClosed) return;
    const { now, schedule } = this.#deps;
    const delay = this.#lastWrite + (this.#isFailing ? retryInterval : flushInterval) - now();
    if (delay <= 0) {
      this.#flush();
      return;
    }
    this.#cancelFlush = schedule(delay, () => {
      this.#cancelFlush = undefined;
      this.#flush();
    });
  }

  #flush(): void {
    this.#lastWrite = this.#deps.now();
    if (this.#hasLeft) {
      this.#flushAndSync();
    } else {
      if (this.#hasPendingLines()) this.#writeErrors.attempt(() => this.#writePending());
      if (this.#isCompactionDue()) this.#compact();
    }
    if (this.#hasPendingLines() || (this.#needsRewrite && this.#compaction === undefined))
      this.#scheduleFlush();
  }

  /**
   * Whether there are pending lines that can be appended. After lines were dropped, the file has to
   * be rewritten instead.
   */
  #hasPendingLines(): boolean {
    return this.#pending.length > 0 && !this.#needsRewrite;
  }

  #writePending(): void {
    const { disk } = this.#deps;
    const bytes = Buffer.concat(this.#pending);
    this.#truncateTornLine();
    try {
      writeAllBytes(disk, this.#open.file, bytes);
    } catch (error) {
      this.#open.hasPartialLine = true;
      // The truncate may also fail on a failing disk. It is then retried before the next write.
      trySyscall(() => this.#truncateTornLine());
      throw error;
    }
    this.#open.length += bytes.length;
    this.#clearPending();
  }

  /** Removes a partially written line, so that the next line is not appended to it. */
  #truncateTornLine(): void {
    if (!this.#open.hasPartialLine) return;
    this.#deps.disk.truncate(this.#open.file, this.#open.length);
    this.#open.hasPartialLine = false;
  }

  #clearPending(): void {
    this.#pending = [];
    this.#pendingBytes = 0;
  }

  #isCompactionDue(): boolean {
    if (this.#isClosed || this.#hasLeft || this.#compaction !== undefined) return false;
    const limit = Math.max(
      getCompactionThresholdBytes(this.#open.accumulator.alive.size),
      this.#compactionRetryBytes,
    );
    return this.#needsRewrite || this.#open.length > limit;
  }

  /** Starts a background compaction. The new file replaces the old one once it has been synced. */
  #compact(): void {
    const started = this.#tryCompaction(() => {
      const compaction = this.#writeCompactedFile();
      this.#compaction = compaction;
      this.#compacted = this.#deps.disk.sync(compaction.file).then(
        () => this.#finishCompaction(compaction, undefined),
        (error: unknown) => this.#finishCompaction(compaction, error),
      );
    });
    if (!started) this.#postponeCompaction();
  }

  #finishCompaction(compaction: Compaction, error: unknown): void {
    this.#compaction = undefined;
    const succeeded = this.#tryCompaction(() => {
      if (error !== undefined || this.#isClosed || this.#hasLeft) this.#discard(compaction);
      else this.#commitCompaction(compaction);
      if (error !== undefined) throw error;
    });
    if (!succeeded) this.#postponeCompaction();
  }

  /**
   * Runs a compaction step. Falls back to rewriting in place if the file cannot be replaced, for
   * example because it is a bind mount.
   */
  #tryCompaction(operation: () => void): boolean {
    return this.#compactionErrors.attempt(() => {
      try {
        operation();
      } catch (error) {
        if (!requiresInPlaceWrite(getErrnoCode(error))) throw error;
        this.#compactInPlace();
      }
    });
  }

  #compactInPlace(): void {
    const { disk, meter, now } = this.#deps;
    const startedAt = now();
    const bytes = this.#encodeCompacted();
    disk.rewrite(this.#open.path, bytes);
    this.#resetAfterCompaction(bytes.length);
    meter?.sample("serf.snapshot.compact", now() - startedAt);
  }

  /** Backs off after a failed compaction until the file has doubled in size. */
  #postponeCompaction(): void {
    this.#compactionRetryBytes = 2 * this.#open.length;
    if (this.#needsRewrite) this.#scheduleFlush();
  }

  /** Compacts synchronously, blocking the event loop. */
  #compactSync(): void {
    const compaction = this.#writeCompactedFile();
    this.#discardOnError(compaction, () => this.#deps.disk.syncNow(compaction.file));
    this.#commitCompaction(compaction);
  }

  #writeCompactedFile(): Compaction {
    const { disk, now } = this.#deps;
    const startedAt = now();
    const file = disk.create(getSnapshotCompactionPath(this.#open.path), this.#open.mode);
    const compaction = { file, startedAt, length: 0, backlog: [] };
    compaction.length = this.#discardOnError(compaction, () =>
      writeAllBytes(disk, file, this.#encodeCompacted()),
    );
    return compaction;
  }

  #commitCompaction(compaction: Compaction): void {
    const { disk, meter, now } = this.#deps;
    this.#discardOnError(compaction, () => {
      compaction.length += writeAllBytes(disk, compaction.file, Buffer.concat(compaction.backlog));
      disk.rename(getSnapshotCompactionPath(this.#open.path), this.#open.path);
    });
    const old = this.#open.file;
    this.#open.file = compaction.file;
    this.#resetAfterCompaction(compaction.length);
    disk.close(old);
    meter?.sample("serf.snapshot.compact", now() - compaction.startedAt);
  }

  #encodeCompacted(): Bytes {
    return encodeText(
      formatCompactedSnapshot(this.#open.accumulator) + (this.#hasLeft ? "leave\n" : ""),
    );
  }

  /**
   * Resets the write state after a compaction has produced an up-to-date file of `length` bytes.
   */
  #resetAfterCompaction(length: number): void {
    this.#open.length = length;
    this.#open.hasPartialLine = false;
    this.#needsRewrite = false;
    this.#compactionRetryBytes = 0;
    this.#clearPending();
  }

  /** Runs `operation` and discards the compacted file if it throws. */
  #discardOnError<T>(compaction: Compaction, operation: () => T): T {
    try {
      return operation();
    } catch (error) {
      this.#discard(compaction);
      throw error;
    }
  }

  #discard({ file }: Compaction): void {
    const { disk } = this.#deps;
    disk.close(file);
    disk.remove(getSnapshotCompactionPath(this.#open.path));
  }
}
