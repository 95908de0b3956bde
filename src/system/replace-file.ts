import {
  closeSync,
  fchmod,
  fchown,
  fstatSync,
  fsync,
  lstatSync,
  open,
  openSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  type Stats,
  unlinkSync,
  writeFile,
} from "node:fs";
import { rename, rm, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import { getErrnoCode, ignoreErrorCode, ignoreMissingFile } from "../base/system-errors.js";
import { trySyscall } from "./paths.js";
import { requiresInPlaceWrite, writeFileInPlace } from "./write-in-place.js";
import { withWriteSlot } from "./write-slots.js";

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
export async function replaceFile(
  path: string,
  text: string,
  permissions: FileModePolicy,
): Promise<void> {
  // Looking up an uncached name takes the directory's lock, which a stalled writer may hold. This call
  // also caches the names that `resolveTarget` looks up.
  const existing = await withWriteSlot(path, () => stat(path)).catch(ignoreMissingFile);
  const target = resolveTarget(path);
  const mode = permissions === "owner" || existing === undefined ? 0o600 : existing.mode & 0o777;
  try {
    await withWriteSlot(target, () => writeAndRename(target, text, mode, existing));
  } catch (error) {
    if (existing === undefined || !requiresInPlaceWrite(getErrnoCode(error))) throw error;
    await writeFileInPlace(target, Buffer.from(text));
    return;
  }
  // Sync the directory to make the rename durable. This is best effort, because not all file
  // systems support it.
  await withWriteSlot(target, () => syncParentDirectory(target)).catch(() => {});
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

async function writeAndRename(
  path: string,
  text: string,
  mode: number,
  owner: Stats | undefined,
): Promise<void> {
  const tempPath = `${path}.${process.pid}.tmp`;
  try {
    const fd = await createTemporaryFile(tempPath);
    try {
      await promisify(writeFile)(fd, text);
      await setAttributes(fd, mode, owner);
      await promisify(fsync)(fd);
    } finally {
      closeSync(fd);
    }
    await rename(tempPath, path);
  } catch (error) {
    await rm(tempPath, { force: true });
    throw error;
  }
}

/** Replaces a file that an earlier process with the same PID has left behind. */
async function createTemporaryFile(path: string): Promise<number> {
  const create = (): Promise<number> => promisify(open)(path, "wx", 0o600);
  const fd = await create().catch(ignoreErrorCode("EEXIST"));
  if (fd !== undefined) return fd;
  await rm(path, { force: true });
  return await create();
}

async function setAttributes(fd: number, mode: number, owner: Stats | undefined): Promise<void> {
  const current = fstatSync(fd);
  if (owner !== undefined && (owner.uid !== current.uid || owner.gid !== current.gid))
    await promisify(fchown)(fd, owner.uid, owner.gid);
  if ((current.mode & 0o777) !== mode) await promisify(fchmod)(fd, mode);
}

async function syncParentDirectory(path: string): Promise<void> {
  const fd = openSync(dirname(path), "r");
  await promisify(fsync)(fd).finally(() => closeSync(fd));
}
