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
import { systemCode } from "../../base/system-texts.js";
import type { Bytes } from "../../base/units.js";
import { rewriteFile } from "../../files/in-place.js";

/** An open file, as a system calls it. */
export type Handle = number;

/**
 * All that a snapshot file needs of the file system. Calls throw the system's errors; tests put a disk
 * in its place that fails when they want it to.
 */
export type SnapshotDisk = typeof systemDisk;

export const systemDisk = {
  /** What is at `path`, links followed. */
  kindOf(path: string): "nothing" | "file" | "directory" | "other" {
    const stats = statSync(path, { throwIfNoEntry: false });
    // A link that leads nowhere: opening it makes the file.
    if (stats === undefined) return "nothing";
    if (stats.isFile()) return "file";
    return stats.isDirectory() ? "directory" : "other";
  },
  /** All of a file. Throws as well if that is more than `limit` bytes. */
  read(path: string, limit: number): Bytes {
    const { size } = statSync(path);
    if (size > limit) throw new OperatorError(`${size} bytes are too many for a snapshot`);
    return readFileSync(path);
  },
  realPath: (path: string): string => realpathSync(path),
  /** Opens a file to write at its end; makes it with `mode` if there is none. */
  open: (path: string, mode: number): Handle => openSync(path, "a", mode),
  /** Makes a file, in place of one that may be there. */
  create(path: string, mode: number): Handle {
    rmSync(path, { force: true });
    const file = openSync(path, "ax", mode);
    // The mode of the file that it is to replace, whatever the umask.
    fchmodSync(file, mode);
    return file;
  },
  modeOf: (path: string): number => statSync(path).mode & 0o777,
  /** Writes at the end; returns how many of the bytes were written, at least one. */
  write: (file: Handle, bytes: Bytes): number => writeSync(file, bytes),
  truncate: (file: Handle, length: number): void => ftruncateSync(file, length),
  /** Returns when all that was written is safe from a loss of power. */
  syncNow: (file: Handle): void => fsyncSync(file),
  /** The same, without holding up anything else. */
  sync: (file: Handle): Promise<void> => promisify(fsync)(file),
  close: (file: Handle): void => closeSync(file),
  rename: (from: string, to: string): void => renameSync(from, to),
  /** Replaces the content of a file, where no other can take its place. */
  rewrite: (path: string, bytes: Bytes): void => rewriteFile(path, bytes),
  /** Gives the file at `from` a second name, or copies it; `to` must not exist. */
  duplicate(from: string, to: string): void {
    try {
      linkSync(from, to);
    } catch (error) {
      if (systemCode(error) === "EEXIST" || lstatSync(to, { throwIfNoEntry: false })) throw error;
      copyFileSync(from, to, constants.COPYFILE_EXCL);
    }
  },
  remove: (path: string): void => rmSync(path, { force: true }),
};

/** Whether there is a snapshot at `path`. Throws {@link OperatorError} if something else is there. */
export function hasSnapshot(disk: SnapshotDisk, path: string): boolean {
  const kind = disk.kindOf(path);
  if (kind === "directory") throw new OperatorError("is a directory");
  if (kind === "other") throw new OperatorError("is not a regular file");
  return kind === "file";
}

/** Writes all of `bytes`, in as many steps as it takes; returns how many they are. */
export function writeAll(disk: SnapshotDisk, file: Handle, bytes: Bytes): number {
  let done = 0;
  while (done < bytes.length) done += disk.write(file, bytes.subarray(done));
  return bytes.length;
}
