import { CoalescedTask } from "../../base/coalesced-task.ts";
import type { Bytes } from "../../base/units.ts";

/** Everything that was appended since the previous batch. */
export interface WriteBatch {
  readonly lines: readonly Bytes[];
  /** The number of lines that followed `lines` and did not fit in the queue. */
  readonly dropped: number;
}

/**
 * Writes a batch to its file, and handles disk errors. Until its first `await`, nothing has been
 * appended after the batch, so it can capture the state that a compacted file must have.
 */
type BatchSink = (batch: WriteBatch) => Promise<void>;

/** The writers that have not finished closing, one for each file. */
const openWriters = new Set<BackgroundWriter>();

/**
 * The ordered, bounded queue through which the logs, the snapshot and the handler journal are written.
 * The event loop is the failure detector, so it must not wait for a disk. One batch is in flight at a
 * time, and the lines that arrive meanwhile form the next.
 */
export class BackgroundWriter {
  readonly #maxQueuedBytes: number;
  readonly #task: CoalescedTask;
  /** Bounded by `maxQueuedBytes` plus one line. */
  #lines: Bytes[] = [];
  #queuedBytes = 0;
  #dropped = 0;
  #isClosed = false;
  #lastBatch: Promise<void> | undefined;

  constructor(maxQueuedBytes: number, sink: BatchSink) {
    this.#maxQueuedBytes = maxQueuedBytes;
    this.#task = new CoalescedTask(() => sink(this.#takeBatch()));
    openWriters.add(this);
  }

  /** The last flush that was requested, or undefined if it has finished. */
  get pendingFlush(): Promise<void> | undefined {
    return this.#task.pending;
  }

  /** Whether {@link close} has been called. A batch that starts afterwards is the last one. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Queues a line for the next {@link flush}. Has no effect once the writer is closed. */
  append(line: Bytes): void {
    if (this.#isClosed) return;
    if (this.#queuedBytes >= this.#maxQueuedBytes) {
      this.#dropped += 1;
      return;
    }
    this.#lines.push(line);
    this.#queuedBytes += line.length;
  }

  /** Passes the queued lines to the sink, even if there are none, and resolves when it is done. */
  flush(): Promise<void> {
    return this.#lastBatch ?? this.#task.run();
  }

  /** Flushes for the last time. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#lastBatch = this.flush();
    await this.#lastBatch;
    openWriters.delete(this);
  }

  #takeBatch(): WriteBatch {
    const batch = { lines: this.#lines, dropped: this.#dropped };
    this.#lines = [];
    this.#queuedBytes = 0;
    this.#dropped = 0;
    return batch;
  }
}

/** Waits for the flushes that have been requested from any writer of the process. Never rejects. */
export async function waitForBackgroundWriters(): Promise<void> {
  await Promise.allSettled(Array.from(openWriters, (writer) => writer.pendingFlush));
}

/** Closes every writer of the process, however long its disk takes. Never rejects. */
export async function closeBackgroundWriters(): Promise<void> {
  await Promise.allSettled(Array.from(openWriters, (writer) => writer.close()));
}
