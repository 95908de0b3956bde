import { type Random, randomIntBelow } from "../../base/random.js";
import type { Instant, Millis } from "../../base/units.js";
import {
  compactionThresholdBytes,
  compactSnapshot,
  formatSnapshotRecord,
  replaySnapshot,
  type SnapshotRecord,
  type SnapshotReplay,
} from "../../serf/snapshot.js";

/** Maximum time for which lines are buffered, matching the agent's snapshot file. */
const flushInterval: Millis = 500;

/**
 * The state of a disk after its process ends: intact (`kept`), with the last write truncated as by
 * a power failure (`torn`), or empty (`lost`).
 */
export type DiskFate = "kept" | "torn" | "lost";

/** Simulates one node's snapshot file, including the agent's write buffering and compaction. */
export class VirtualDisk {
  #text = "";
  /** Offset at which the last write started. */
  #lastWrite = 0;
  #writtenAt: Instant = Number.NEGATIVE_INFINITY;
  #waiting = "";
  #rejoinsAfterLeave = false;

  /**
   * Buffers a record. Returns the time at which to flush, or undefined if it was written
   * immediately or a flush is already scheduled.
   */
  append(now: Instant, record: SnapshotRecord): Instant | undefined {
    const wasWaiting = this.#waiting !== "";
    this.#waiting += formatSnapshotRecord(record) ?? "";
    if (record.kind === "leave" || now - this.#writtenAt >= flushInterval) {
      this.flush(now);
      return undefined;
    }
    return wasWaiting ? undefined : this.#writtenAt + flushInterval;
  }

  /** Writes the buffered lines and compacts the snapshot if it has grown too large. */
  flush(now: Instant): void {
    if (this.#waiting === "") return;
    this.#lastWrite = this.#text.length;
    this.#text += this.#waiting;
    this.#waiting = "";
    this.#writtenAt = now;
    if (this.#text.length < compactionThresholdBytes(0)) return;
    const replay = replaySnapshot(this.#text, this.#rejoinsAfterLeave);
    if (this.#text.length < compactionThresholdBytes(replay.alive.size)) return;
    this.#text = compactSnapshot(replay);
    this.#lastWrite = this.#text.length;
  }

  /** Simulates the end of the process. Buffered lines are lost. */
  end(fate: DiskFate, random: Random): void {
    this.#waiting = "";
    const written = this.#text.length - this.#lastWrite;
    if (fate === "lost") this.#text = "";
    if (fate === "torn") {
      this.#text = this.#text.slice(0, this.#lastWrite + randomIntBelow(random, written + 1));
    }
    this.#lastWrite = this.#text.length;
  }

  /** Replays the snapshot at startup. Like the agent, it discards a torn last line. */
  recover(rejoinsAfterLeave = false): SnapshotReplay {
    this.#rejoinsAfterLeave = rejoinsAfterLeave;
    this.#text = this.#text.slice(0, this.#text.lastIndexOf("\n") + 1);
    this.#lastWrite = this.#text.length;
    this.#writtenAt = Number.NEGATIVE_INFINITY;
    return replaySnapshot(this.#text, rejoinsAfterLeave);
  }
}
