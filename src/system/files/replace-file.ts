import {
  closeSync,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  type Stats,
  unlinkSync,
} from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { getErrnoCode } from "../../base/system-errors.ts";
import { trySyscall } from "../paths.ts";
import { blockingCalls, type FileCalls, threadPoolCalls } from "./file-calls.ts";
import { type FileSteps, getResult, runSteps, runStepsSync } from "./file-steps.ts";
import { requiresInPlaceWrite, rewriteFile } from "./write-in-place.ts";

/**
 * Determines the permissions of a replaced file. `owner` always sets mode 0600. `as before` keeps
 * the mode of the existing file, or uses 0600 for a new one.
 */
export type FileModePolicy = "owner" | "as before";

/**
 * Atomically replaces a file, following symlinks and preserving its owner. After a crash or a full
 * disk, the file has either the old or the new content. Calls for one file must not overlap. Rejects
 * with system errors unchanged.
 *
 * Only the calls that can wait for the disk go through the thread pool. On a starved host,
 * each round trip waits for a time slice, and a key query must be answered before its deadline.
 */
export function replaceFile(
  path: string,
  text: string,
  permissions: FileModePolicy,
): Promise<void> {
  return runSteps(replace(threadPoolCalls, path, text, permissions));
}

/** Like {@link replaceFile}, but blocks the event loop and does not depend on the thread pool. */
export function replaceFileSync(path: string, text: string, permissions: FileModePolicy): void {
  runStepsSync(replace(blockingCalls, path, text, permissions));
}

/**
 * Deletes the temporary files that {@link replaceFile} left next to `path` when a process crashed.
 * They may contain secrets that have since been removed from the file. This is best effort, because
 * the directory may be read-only.
 */
export function removeLeftoverTemporaryFiles(path: string): void {
  const target = trySyscall(() => resolveTarget(path)) ?? path;
  const [directory, prefix] = [dirname(target), `${basename(target)}.`];
  for (const name of trySyscall(() => readdirSync(directory)) ?? []) {
    if (name.startsWith(prefix) && /^\d+\.tmp$/.test(name.slice(prefix.length)))
      trySyscall(() => unlinkSync(join(directory, name)));
  }
}

function* replace(
  disk: FileCalls,
  path: string,
  text: string,
  permissions: FileModePolicy,
): FileSteps {
  // Looking up an uncached name takes the directory's lock, which a stalled writer may hold. This call
  // also caches the names that `resolveTarget` looks up.
  const existing = yield* getResult(disk.statIfExists(path));
  const target = resolveTarget(path);
  const mode = permissions === "owner" || existing === undefined ? 0o600 : existing.mode & 0o777;
  try {
    yield disk.withSlot(target, writeAndRename(disk, target, text, mode, existing));
  } catch (error) {
    if (existing === undefined || !requiresInPlaceWrite(getErrnoCode(error))) throw error;
    yield disk.withSlot(target, rewriteFile(disk, target, Buffer.from(text)));
    return;
  }
  yield disk.withSlot(target, syncParentDirectory(disk, target));
}

/**
 * Resolves symlinks, including a dangling one, so that the target is replaced instead of the link.
 */
function resolveTarget(path: string): string {
  try {
    return realpathSync(path);
  } catch (error) {
    if (getErrnoCode(error) !== "ENOENT") throw error;
    const entry = lstatSync(path, { throwIfNoEntry: false });
    return entry?.isSymbolicLink() ? resolve(dirname(path), readlinkSync(path)) : path;
  }
}

function* writeAndRename(
  disk: FileCalls,
  path: string,
  text: string,
  mode: number,
  owner: Stats | undefined,
): FileSteps {
  const tempPath = `${path}.${process.pid}.tmp`;
  try {
    const fd = yield* createTemporaryFile(disk, tempPath);
    try {
      yield disk.writeFile(fd, text);
      yield* setAttributes(disk, fd, mode, owner);
      yield disk.sync(fd);
    } finally {
      closeSync(fd);
    }
    yield disk.rename(tempPath, path);
  } catch (error) {
    yield disk.remove(tempPath);
    throw error;
  }
}

/** Replaces a file that an earlier process with the same PID has left behind. */
function* createTemporaryFile(disk: FileCalls, path: string): FileSteps<number> {
  const create = (): FileSteps<number> => getResult(disk.open(path, "wx", 0o600));
  try {
    return yield* create();
  } catch (error) {
    if (getErrnoCode(error) !== "EEXIST") throw error;
    yield disk.remove(path);
    return yield* create();
  }
}

function* setAttributes(
  disk: FileCalls,
  fd: number,
  mode: number,
  owner: Stats | undefined,
): FileSteps {
  const current = fstatSync(fd);
  if (owner !== undefined && (owner.uid !== current.uid || owner.gid !== current.gid))
    yield disk.chown(fd, owner.uid, owner.gid);
  if ((current.mode & 0o777) !== mode) yield disk.chmod(fd, mode);
}

/** Makes a rename durable. This is best effort, because some systems cannot open or sync directories. */
function* syncParentDirectory(disk: FileCalls, path: string): FileSteps {
  try {
    const fd = openSync(dirname(path), "r");
    try {
      yield disk.sync(fd);
    } finally {
      closeSync(fd);
    }
  } catch (error) {
    if (getErrnoCode(error) === undefined) throw error;
  }
}
