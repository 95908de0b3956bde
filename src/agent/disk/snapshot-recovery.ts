import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Meter } from "../../base/meter.js";
import { errnoCode } from "../../base/system-texts.js";
import type { Bytes } from "../../base/units.js";
import { quarantinePath } from "../../files/aside.js";
import { stripBom } from "../../files/file-text.js";
import { requiresInPlaceWrite } from "../../files/in-place.js";
import {
  compactSnapshot,
  replaySnapshot,
  SnapshotAccumulator,
  type SnapshotReplay,
  type SnapshotState,
} from "../../serf/snapshot.js";
import { describeOrRethrow } from "../../system/system-errors.js";
import { schedule } from "../../system/timers.js";
import { decodeText, encodeText } from "../../wire/text.js";
import type { Settings } from "../config/settings.js";
import { now } from "../net/driver.js";
import { hasSnapshot, type SnapshotDisk, systemDisk, writeAll } from "./snapshot-disk.js";
import { compactPath, SnapshotFile, type SnapshotSurroundings } from "./snapshot-file.js";

/** The same mode as Serf uses, which makes the snapshot world-readable. */
const defaultMode = 0o644;

/** A larger file cannot be a snapshot. A hundred thousand members fit into a tenth of this size. */
const maxSnapshotBytes = 256 * 1_048_576;

const lineFeed = 0x0a;
const carriageReturn = 0x0d;

/**
 * Maximum number of characters of an unrecognized line to log, enough to identify what the file
 * contains.
 */
const shownCharacters = 200;

/** The snapshot as recovered at startup. */
export interface RecoveredSnapshot {
  readonly state: SnapshotState;
  /**
   * The file to append to, or undefined if snapshot writing is disabled for this run after an
   * error.
   */
  readonly file: SnapshotFile | undefined;
}

/** The snapshot's path and the dependencies needed to access it. */
type SnapshotSite = SnapshotSurroundings & { readonly path: string };

/**
 * Opens the configured snapshot, or returns undefined if none is configured. Throws {@link
 * OperatorError}.
 */
export function recoverSnapshot(
  settings: Settings,
  log: Log,
  meter: Meter,
): RecoveredSnapshot | undefined {
  const { rejoinAfterLeave, snapshotPath } = settings;
  if (snapshotPath === "") return undefined;
  const surroundings = { disk: systemDisk, log, meter, now, schedule };
  return openSnapshot(snapshotPath, rejoinAfterLeave, surroundings);
}

/**
 * Reads the snapshot at `path` and opens it for appending.
 *
 * A corrupt snapshot never prevents startup. The agent uses the readable records and logs the rest.
 * A file that is unreadable or has unrecognized lines is preserved as `PATH.unreadable-N` before it
 * is replaced. If that fails too, snapshot writing is disabled.
 *
 * Throws {@link OperatorError} if `path` is not a regular file or cannot be created.
 */
export function openSnapshot(
  path: string,
  rejoinAfterLeave: boolean,
  surroundings: SnapshotSurroundings,
): RecoveredSnapshot {
  const { disk, log } = surroundings;
  const site = { ...surroundings, path };
  const isNew = prepare(site);
  const found = isNew ? new Uint8Array() : read(site);
  const bytes = unedited(found ?? new Uint8Array());
  const end = bytes.lastIndexOf(lineFeed) + 1;
  const state = replaySnapshot(decodeText(bytes.subarray(0, end)), rejoinAfterLeave);
  for (const line of state.unknown) {
    const shown = line.length > shownCharacters ? `${line.slice(0, shownCharacters)}...` : line;
    log.warn({}, `Unrecognized snapshot line: ${shown}`);
  }
  const isTorn = bytes.length > end;
  if (isTorn) log.warn({ path }, "last snapshot line was not written to its end, left out");
  if (found === undefined && !setAside(site)) return { state, file: undefined };
  try {
    const isDamaged = state.unknown.length > 0 || (found !== undefined && bytes !== found);
    const length = isDamaged ? replaceDamaged(site, state) : end;
    const file = disk.open(path, defaultMode);
    const real = disk.realPath(path);
    // Remove the leftover of an interrupted compaction.
    disk.remove(compactPath(real));
    const tally = new SnapshotAccumulator(rejoinAfterLeave, state);
    const torn = isTorn && !isDamaged;
    const open = { path: real, mode: disk.modeOf(real), file, length, torn, tally };
    return { state, file: new SnapshotFile(open, surroundings) };
  } catch (error) {
    if (isNew) throw setupFailure(path, error);
    const facts = { path, reason: describeOrRethrow(error) };
    log.error(facts, "snapshot cannot be continued, nothing is recorded until the next start");
    return { state, file: undefined };
  }
}

/**
 * Recovers from an interrupted Serf compaction if necessary. Returns true if no snapshot exists
 * yet.
 */
function prepare({ disk, log, path }: SnapshotSite): boolean {
  try {
    if (hasSnapshot(disk, path)) return false;
    // Serf may have crashed between removing the old file and renaming the compacted one.
    if (disk.kindOf(compactPath(path)) !== "file") return true;
    disk.rename(compactPath(path), path);
    log.warn({ path }, "snapshot was missing, a compacted one takes its place");
    return false;
  } catch (error) {
    throw setupFailure(path, error);
  }
}

function read({ disk, log, path }: SnapshotSite): Bytes | undefined {
  try {
    return disk.read(path, maxSnapshotBytes);
  } catch (error) {
    log.error({ path, reason: describeOrRethrow(error) }, "snapshot could not be read");
    return undefined;
  }
}

/** Renames an unreadable snapshot to make way for a new one. Returns false if the rename fails. */
function setAside({ disk, log, path }: SnapshotSite): boolean {
  try {
    const kept = freeName(disk, path);
    disk.rename(path, kept);
    log.warn({ path, kept }, "snapshot kept aside, a new one is begun");
    return true;
  } catch (error) {
    const reason = describeOrRethrow(error);
    log.error({ path, reason }, "snapshot could not be kept aside, nothing is recorded");
    return false;
  }
}

/**
 * Backs up a corrupt snapshot and replaces it with the records that could be read. Returns the new
 * file's length.
 */
function replaceDamaged({ disk, log, path: given }: SnapshotSite, replay: SnapshotReplay): number {
  const path = disk.realPath(given);
  const kept = freeName(disk, given);
  const mode = disk.modeOf(path);
  disk.duplicate(path, kept);
  const bytes = encodeText(compactSnapshot(replay));
  writeSafely(disk, compactPath(path), mode, bytes);
  try {
    disk.rename(compactPath(path), path);
  } catch (error) {
    disk.remove(compactPath(path));
    if (!requiresInPlaceWrite(errnoCode(error))) throw error;
    // The backup may be a hard link to the file that is about to be overwritten, so replace it with
    // a copy.
    writeSafely(disk, kept, mode, disk.read(path, maxSnapshotBytes));
    disk.rewrite(path, bytes);
  }
  log.warn({ path, kept }, "damaged snapshot kept aside");
  return bytes.length;
}

function writeSafely(disk: SnapshotDisk, path: string, mode: number, bytes: Bytes): void {
  const file = disk.create(path, mode);
  try {
    writeAll(disk, file, bytes);
    disk.syncNow(file);
  } finally {
    disk.close(file);
  }
}

function freeName(disk: SnapshotDisk, path: string): string {
  return quarantinePath(path, (name) => disk.kindOf(name) === "nothing");
}

function setupFailure(path: string, error: unknown): OperatorError {
  const reason = `open ${path}: ${describeOrRethrow(error)}`;
  const message = `Error creating Serf: Failed to setup snapshot: failed to open snapshot: ${reason}`;
  return new OperatorError(message, { cause: error });
}

/**
 * Strips a byte order mark and converts CRLF line endings that an editor may have added. Returns
 * the same object if nothing changed.
 */
function unedited(bytes: Bytes): Bytes {
  const own = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const unmarked = stripBom(own);
  const end = unmarked.indexOf(lineFeed);
  if (unmarked[end - 1] !== carriageReturn) return unmarked === own ? bytes : unmarked;
  return Buffer.from(unmarked.toString("latin1").replaceAll("\r\n", "\n"), "latin1");
}
