import {
  closeSync,
  constants,
  copyFileSync,
  fchmodSync,
  fsync,
  fsyncSync,
  ftruncateSync,
  linkSync,
  lstatSync,
  openSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { promisify } from "node:util";
import { OperatorError } from "../../base/errors.js";
import { getErrnoCode } from "../../base/system-errors.js";
import type { Bytes } from "../../base/units.js";
import { writeFileInPlace } from "../../system/write-in-place.js";

export type FileDescriptor = number;

/**
 * The file system operations that the snapshot needs. They throw system errors. Tests substitute an
 * implementation that injects failures.
 */
export type SnapshotFileSystem = typeof nodeSnapshotFileSystem;

export const nodeSnapshotFileSystem = {
  /** Returns the type of the file at `path`, following symlinks. */
  kindOf(path: string): "nothing" | "file" | "directory" | "other" {
    const stats = statSync(path, { throwIfNoEntry: false });
    // A dangling symlink also counts as missing, because `open` creates its target.
    if (stats === undefined) return "nothing";
    if (stats.isFile()) return "file";
    return stats.isDirectory() ? "directory" : "other";
  },
  /** Reads a whole file. Throws if it is larger than `limit` bytes. */
  read(path: string, limit: number): Bytes {
    const { size } = statSync(path);
    if (size > limit) throw new OperatorError(`file is too large to be a snapshot (${size} bytes)`);
    return readFileSync(path);
  },
  realPath: (path: string): string => realpathSync(path),
  /** Opens a file for appending, creating it with `mode` if it does not exist. */
  open: (path: string, mode: number): FileDescriptor => openSync(path, "a", mode),
  /** Creates a new file, removing any existing one. */
  create(path: string, mode: number): FileDescriptor {
    rmSync(path, { force: true });
    const file = openSync(path, "ax", mode);
    // Set the exact mode regardless of the umask, to match the file being replaced.
    fchmodSync(file, mode);
    return file;
  },
  getMode: (path: string): number => statSync(path).mode & 0o777,
  /** Appends to the file and returns the number of bytes written, which is at least one. */
  write: (file: FileDescriptor, bytes: Bytes): number => writeSync(file, bytes),
  truncate: (file: FileDescriptor, length: number): void => ftruncateSync(file, length),
  /** Flushes the file to stable storage synchronously. */
  syncNow: (file: FileDescriptor): void => fsyncSync(file),
  /** Flushes the file to stable storage without blocking the event loop. */
  sync: (file: FileDescriptor): Promise<void> => promisify(fsync)(file),
  close: (file: FileDescriptor): void => closeSync(file),
  rename: (from: string, to: string): void => renameSync(from, to),
  /** Overwrites a file in place, for cases where it cannot be replaced by a rename. */
  rewrite: (path: string, bytes: Bytes): void => writeFileInPlace(path, bytes),
  /** Hard-links `from` to `to`, falling back to a copy. `to` must not exist. */
  duplicate(from: string, to: string): void {
    try {
      linkSync(from, to);
    } catch (error) {
      if (getErrnoCode(error) === "EEXIST" || lstatSync(to, { throwIfNoEntry: false })) throw error;
      copyFileSync(from, to, constants.COPYFILE_EXCL);
    }
  },
  remove: (path: string): void => rmSync(path, { force: true }),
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

/** Writes all of `bytes`, continuing after short writes, and returns their length. */
export function writeAllBytes(
  disk: SnapshotFileSystem,
  file: FileDescriptor,
  bytes: Bytes,
): number {
  let written = 0;
  while (written < bytes.length) written += disk.write(file, bytes.subarray(written));
  return bytes.length;
}
