import { type RandomSource, randomIntBelow } from "../../base/random.ts";
import type { Instant, Millis } from "../../base/units.ts";
import {
  formatCompactedSnapshot,
  formatSnapshotRecord,
  getCompactionThresholdBytes,
  type SnapshotRecord,
} from "../../serf/snapshot/snapshot.ts";
import { replaySnapshot, type SnapshotReplay } from "../../serf/snapshot/snapshot-replay.ts";

/** Maximum time for which lines are buffered, matching the agent's snapshot file. */
const flushInterval: Millis = 500;

/**
 * The state of a disk after its process ends: intact (`kept`), with the last write truncated as by
 * a power failure (`torn`), or empty (`lost`).
 */
export type DiskStateAfterCrash = "kept" | "torn" | "lost";

/** Simulates one node's snapshot file, including the agent's write buffering and compaction. */
export class VirtualDisk {
  #text = "";
  /** Offset at which the last write started. */
  #lastWriteOffset = 0;
  #writtenAt: Instant = Number.NEGATIVE_INFINITY;
  #buffered = "";
  #rejoinsAfterLeave = false;

  /**
   * Buffers a record. Returns the time at which to flush, or undefined if it was written
   * immediately or a flush is already scheduled.
   */
  append(now: Instant, record: SnapshotRecord): Instant | undefined {
    const wasBuffered = this.#buffered !== "";
    this.#buffered += formatSnapshotRecord(record) ?? "";
    if (record.kind === "leave" || now - this.#writtenAt >= flushInterval) {
      this.flush(now);
      return undefined;
    }
    return wasBuffered ? undefined : this.#writtenAt + flushInterval;
  }

  /** Writes the buffered lines and compacts the snapshot if it has grown too large. */
  flush(now: Instant): void {
    if (this.#buffered === "") return;
    this.#lastWriteOffset = this.#text.length;
    this.#text += this.#buffered;
    this.#buffered = "";
    this.#writtenAt = now;
    if (this.#text.length < getCompactionThresholdBytes(0)) return;
    const replay = replaySnapshot(this.#text, this.#rejoinsAfterLeave);
    if (this.#text.length < getCompactionThresholdBytes(replay.alive.size)) return;
    this.#text = formatCompactedSnapshot(replay);
    this.#lastWriteOffset = this.#text.length;
  }

  /** Simulates the end of the process. Buffered lines are lost. */
  end(outcome: DiskStateAfterCrash, random: RandomSource): void {
    this.#buffered = "";
    const written = this.#text.length - this.#lastWriteOffset;
    if (outcome === "lost") this.#text = "";
    if (outcome === "torn") {
      this.#text = this.#text.slice(0, this.#lastWriteOffset + randomIntBelow(random, written + 1));
    }
    this.#lastWriteOffset = this.#text.length;
  }

  /** Replays the snapshot at startup. Like the agent, it discards a torn last line. */
  recover(rejoinsAfterLeave = false): SnapshotReplay {
    this.#rejoinsAfterLeave = rejoinsAfterLeave;
    this.#text = this.#text.slice(0, this.#text.lastIndexOf("\n") + 1);
    this.#lastWriteOffset = this.#text.length;
    this.#writtenAt = Number.NEGATIVE_INFINITY;
    return replaySnapshot(this.#text, rejoinsAfterLeave);
  }
}
