import { OperatorError } from "../../base/errors.ts";
import type { Bytes } from "../../base/units.ts";
import { SnapshotReplayer } from "../../serf/snapshot/snapshot-replay.ts";
import { concatBytes } from "../../wire/bytes.ts";
import { maxPushPullMembers } from "../../wire/limits.ts";
import { decodeText } from "../../wire/text.ts";

/** What a snapshot file contains. */
export interface SnapshotContent {
  readonly replayer: SnapshotReplayer;
  /** The number of bytes up to the end of the last complete line. */
  readonly length: number;
  /** Whether an incomplete line follows. */
  readonly isTorn: boolean;
}

const lineFeed = 0x0a;

/** Maximum size of an unfinished line that is kept in memory. No record is nearly as long. */
const maxLineBytes = 1_048_576;

/**
 * Replays a snapshot file one chunk at a time, so that memory use depends on the number of members
 * and not on the file's size. Throws {@link OperatorError} if it lists more than a cluster can have.
 */
export function replayChunks(chunks: Iterable<Bytes>, rejoinAfterLeave: boolean): SnapshotContent {
  const replayer = new SnapshotReplayer(rejoinAfterLeave);
  let unfinished: Bytes = new Uint8Array();
  let size = 0;
  let length = 0;
  for (const chunk of chunks) {
    const end = chunk.lastIndexOf(lineFeed) + 1;
    if (end > 0) {
      replayer.addLines(decodeText(concatBytes([unfinished, chunk.subarray(0, end)])));
      unfinished = chunk.subarray(end);
      length = size + end;
    } else if (unfinished.length < maxLineBytes) {
      unfinished = concatBytes([unfinished, chunk]);
    }
    size += chunk.length;
    if (replayer.memberCount > maxPushPullMembers)
      throw new OperatorError(`file lists more than ${maxPushPullMembers} members`);
  }
  return { replayer, length, isTorn: size > length };
}
