import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Meter } from "../../base/meter.js";
import { systemCode } from "../../base/system-texts.js";
import type { Bytes } from "../../base/units.js";
import { asideName } from "../../files/aside.js";
import { withoutMark } from "../../files/file-text.js";
import { isOnlyInPlace } from "../../files/in-place.js";
import {
  compactSnapshot,
  type Replay,
  replaySnapshot,
  type SnapshotState,
  SnapshotTally,
} from "../../serf/snapshot.js";
import { reasonOfRefusal } from "../../system/system-errors.js";
import { schedule } from "../../system/timers.js";
import { decodeText, encodeText } from "../../wire/text.js";
import type { Settings } from "../config/settings.js";
import { now } from "../net/driver.js";
import { hasSnapshot, type SnapshotDisk, systemDisk, writeAll } from "./snapshot-disk.js";
import { compactPath, SnapshotFile, type SnapshotSurroundings } from "./snapshot-file.js";

/** Serf's: all users may read where members are. */
const defaultMode = 0o644;

/** A file that is longer is no snapshot: members by the hundred thousand fit into a tenth of it. */
const maxSnapshotBytes = 256 * 1_048_576;

const lineFeed = 0x0a;
const carriageReturn = 0x0d;

/** What the log shows of a line that means nothing: enough to see what the file may be instead. */
const shownCharacters = 200;

/** What a start finds. */
export interface RecoveredSnapshot {
  readonly state: SnapshotState;
  /** Undefined if nothing is to be written while this agent runs. */
  readonly file: SnapshotFile | undefined;
}

/** The place of a snapshot, and what works with it. */
type SnapshotSite = SnapshotSurroundings & { readonly path: string };

/** The snapshot that the settings ask for, undefined if none. Throws {@link OperatorError}. */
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
 * Reads the snapshot at `path` and opens it to be continued.
 *
 * Whatever the file holds, the agent starts with what could be read of it, and says what could not. A
 * file that cannot be read, or holds lines that mean nothing, is kept as `PATH.unreadable-1` and so on
 * before another takes its place; if that fails as well, nothing is written. Throws
 * {@link OperatorError} if `path` can be no snapshot, or none can be made there.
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
    // Of a compaction that did not come to its end.
    disk.remove(compactPath(real));
    const tally = new SnapshotTally(rejoinAfterLeave, state);
    const torn = isTorn && !isDamaged;
    const open = { path: real, mode: disk.modeOf(real), file, length, torn, tally };
    return { state, file: new SnapshotFile(open, surroundings) };
  } catch (error) {
    if (isNew) throw setupFailure(path, error);
    const facts = { path, reason: reasonOfRefusal(error) };
    log.error(facts, "snapshot cannot be continued, nothing is recorded until the next start");
    return { state, file: undefined };
  }
}

/** True if there is no snapshot yet. */
function prepare({ disk, log, path }: SnapshotSite): boolean {
  try {
    if (hasSnapshot(disk, path)) return false;
    // Serf may have ended between removing the old file and renaming the new one.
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
    log.error({ path, reason: reasonOfRefusal(error) }, "snapshot could not be read");
    return undefined;
  }
}

/** Gives way to a new file; false if the old one cannot be moved. */
function setAside({ disk, log, path }: SnapshotSite): boolean {
  try {
    const kept = freeName(disk, path);
    disk.rename(path, kept);
    log.warn({ path, kept }, "snapshot kept aside, a new one is begun");
    return true;
  } catch (error) {
    const reason = reasonOfRefusal(error);
    log.error({ path, reason }, "snapshot could not be kept aside, nothing is recorded");
    return false;
  }
}

/**
 * Keeps the file under another name and puts one in its place that says what could be read; returns
 * how long that is.
 */
function replaceDamaged({ disk, log, path: given }: SnapshotSite, replay: Replay): number {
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
    if (!isOnlyInPlace(systemCode(error))) throw error;
    // What is kept may be a second name of the file that is rewritten.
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
  return asideName(path, (name) => disk.kindOf(name) === "nothing");
}

function setupFailure(path: string, error: unknown): OperatorError {
  const reason = `open ${path}: ${reasonOfRefusal(error)}`;
  const message = `Error creating Serf: Failed to setup snapshot: failed to open snapshot: ${reason}`;
  return new OperatorError(message, { cause: error });
}

/** What an agent wrote, if an editor has put a byte-order mark and other line ends into it; else the same bytes. */
function unedited(bytes: Bytes): Bytes {
  const own = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const unmarked = withoutMark(own);
  const end = unmarked.indexOf(lineFeed);
  if (unmarked[end - 1] !== carriageReturn) return unmarked === own ? bytes : unmarked;
  return Buffer.from(unmarked.toString("latin1").replaceAll("\r\n", "\n"), "latin1");
}
