import {
  closeSync,
  constants,
  lstatSync,
  openSync,
  readSync,
  realpathSync,
  statSync,
} from "node:fs";
import { copyFile, link, rename, rm } from "node:fs/promises";
import { OperatorError } from "../../base/errors.ts";
import { getErrnoCode } from "../../base/system-errors.ts";
import type { Bytes } from "../../base/units.ts";
import { writeFileInPlace } from "../../system/files/write-in-place.ts";
import { withWriteSlot } from "../../system/files/write-slots.ts";
import { type OutputFile, openOutputFile, writeAllBytes } from "../../system/output/output-file.ts";

/**
 * The file system operations that the snapshot needs. They throw system errors. Tests substitute an
 * implementation that injects failures.
 */
export type SnapshotFileSystem = typeof nodeSnapshotFileSystem;

const chunkBytes = 65_536;

export const nodeSnapshotFileSystem = {
  /** Returns the type of the file at `path`, following symlinks. */
  kindOf(path: string): "nothing" | "file" | "directory" | "other" {
    const stats = statSync(path, { throwIfNoEntry: false });
    // A dangling symlink also counts as missing, because `open` creates its target.
    if (stats === undefined) return "nothing";
    if (stats.isFile()) return "file";
    return stats.isDirectory() ? "directory" : "other";
  },
  /** Reads a file in chunks. Throws if it is larger than `limit` bytes. */
  *read(path: string, limit: number): Iterable<Bytes> {
    const { size } = statSync(path);
    if (size > limit) throw new OperatorError(`file is too large to be a snapshot (${size} bytes)`);
    const fd = openSync(path, "r");
    try {
      for (;;) {
        const chunk = new Uint8Array(chunkBytes);
        const length = readSync(fd, chunk);
        if (length === 0) return;
        yield chunk.subarray(0, length);
      }
    } finally {
      closeSync(fd);
    }
  },
  realPath: (path: string): string => realpathSync(path),
  /** Opens a file for appending, creating it with `mode` if it does not exist. */
  open: (path: string, mode: number): Promise<OutputFile> => openOutputFile(path, "a", mode),
  /** Creates a file that must not exist. */
  create: (path: string, mode: number): Promise<OutputFile> => openOutputFile(path, "ax", mode),
  getMode: (path: string): number => statSync(path).mode & 0o777,
  rename: (from: string, to: string): Promise<void> => withWriteSlot(to, () => rename(from, to)),
  /** Overwrites a file in place, for cases where it cannot be replaced by a rename. */
  rewrite: (path: string, bytes: Bytes): Promise<void> => writeFileInPlace(path, bytes),
  /** Hard-links `from` to `to`, falling back to a copy. `to` must not exist. */
  async duplicate(from: string, to: string): Promise<void> {
    try {
      await withWriteSlot(to, () => link(from, to));
    } catch (error) {
      if (getErrnoCode(error) === "EEXIST" || lstatSync(to, { throwIfNoEntry: false })) throw error;
      await withWriteSlot(to, () => copyFile(from, to, constants.COPYFILE_EXCL));
    }
  },
  remove: (path: string): Promise<void> => withWriteSlot(path, () => rm(path, { force: true })),
};

/**
 * Whether a snapshot file exists at `path`. Throws {@link OperatorError} if the path exists but is
 * not a regular file.
 */
export function snapshotFileExists(disk: SnapshotFileSystem, path: string): boolean {
  const kind = disk.kindOf(path);
  if (kind === "directory") throw new OperatorError("is a directory");
  if (kind === "other") throw new OperatorError("is not a regular file");
  return kind === "file";
}

/** Replaces any file at `path` with one that holds `bytes` on stable storage, and leaves it open. */
export async function createSyncedFile(
  disk: SnapshotFileSystem,
  path: string,
  mode: number,
  bytes: Bytes,
): Promise<OutputFile> {
  await disk.remove(path);
  const file = await disk.create(path, mode);
  try {
    // Set the exact mode regardless of the umask, to match the file being replaced.
    await file.chmod(mode);
    await writeAllBytes(file, bytes);
    await file.sync();
    return file;
  } catch (error) {
    await file.close();
    await disk.remove(path);
    throw error;
  }
}
