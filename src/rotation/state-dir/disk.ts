import type { RmOptions, Stats } from "node:fs";
import { mkdir, open, readdir, readlink, realpath, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { OperatorError } from "../../base/errors.ts";
import {
  formatSystemError,
  getErrnoCode,
  ignoreErrorCode,
  ignoreMissingFile,
  isUnwritableError,
} from "../../base/system-errors.ts";
import { withWriteSlot } from "../../system/files/write-slots.ts";
import { decodeText } from "../../wire/text.ts";

/**
 * The file system operations that the load balancer uses, injectable so that tests can make each
 * one fail. All are asynchronous, because a slow fsync must not stop the agent from acking probes.
 * The caller of `open` must take a write slot for whatever changes the file.
 */
export type FileSystemOps = typeof nodeFileSystem;

export const nodeFileSystem = {
  open,
  readdir,
  readlink,
  realpath,
  stat,
  mkdir: (path: string, options: { mode: number; recursive: true }): Promise<unknown> =>
    withWriteSlot(path, () => mkdir(path, options)),
  rename: (from: string, to: string): Promise<void> => withWriteSlot(to, () => rename(from, to)),
  rm: (path: string, options: Pick<RmOptions, "force">): Promise<void> =>
    withWriteSlot(path, () => rm(path, options)),
};

/** Maximum size of any file that this module reads. */
const maxFileBytes = 16 * 1024 * 1024;

/** A `catch` handler that rethrows an error unless {@link isUnwritableError} applies. */
export function ignoreUnwritable(error: unknown): undefined {
  if (!isUnwritableError(error)) throw error;
}

/**
 * Wraps a system error in an OperatorError, such as `cannot write FILE: no space left on device`.
 */
export function toFileSystemError(prefix: string, error: unknown, suffix = ""): OperatorError {
  if (error instanceof OperatorError) return error;
  if (getErrnoCode(error) === undefined) throw error;
  return new OperatorError(`${prefix}: ${formatSystemError(error)}${suffix}`, { cause: error });
}

/**
 * Returns a file's contents, or undefined if it does not exist. Throws if the path is not a regular
 * file.
 */
export async function readFileIfExists(
  disk: FileSystemOps,
  path: string,
): Promise<Buffer | undefined> {
  const stats = await disk.stat(path).catch(ignoreMissingFile);
  if (stats === undefined) return undefined;
  // Reading a FIFO would block.
  if (!stats.isFile()) throw new OperatorError(`${path} is not a regular file`);
  if (stats.size > maxFileBytes) throw new OperatorError(`${path} is larger than 16 MiB`);
  const file = await disk.open(path, "r").catch(ignoreMissingFile);
  return file?.readFile().finally(() => file.close());
}

/** Creates a directory and its missing parents with mode 0700. */
export async function createPrivateDirectory(disk: FileSystemOps, path: string): Promise<void> {
  if ((await disk.stat(path).catch(ignoreMissingFile)) === undefined)
    await disk.mkdir(path, { mode: 0o700, recursive: true });
}

/** Upper bound on the granularity of file timestamps, in milliseconds. */
const timestampGranularity = 100;

/**
 * Returns a token that changes whenever the file does. Returns undefined if the file changed so
 * recently that another change could get the same timestamp.
 */
export function getFileVersionToken(stats: Stats | undefined): string | undefined {
  if (stats === undefined || Date.now() - stats.ctimeMs < timestampGranularity) return undefined;
  const { dev, ino, size, ctimeMs } = stats;
  return `${dev} ${ino} ${size} ${ctimeMs}`;
}

/** Resolves a symlink, even a dangling one, so that writes replace the target and not the link. */
export async function resolveSymlinks(disk: FileSystemOps, path: string): Promise<string> {
  const real = await disk.realpath(path).catch(ignoreMissingFile);
  if (real !== undefined) return real;
  const link = await disk.readlink(path).catch(() => undefined);
  return link === undefined ? resolve(path) : resolve(dirname(path), link);
}

/**
 * Creates and fsyncs a file, removing any existing file first. Returns false if the file was
 * written but its ownership could not be changed to `owner`.
 */
export async function writeNewFile(
  disk: FileSystemOps,
  path: string,
  bytes: Uint8Array,
  mode: number,
  owner: Pick<Stats, "uid" | "gid"> | undefined,
): Promise<boolean> {
  await disk.rm(path, { force: true });
  return await withWriteSlot(path, async () => {
    const file = await disk.open(path, "wx", 0o600);
    try {
      await file.writeFile(bytes);
      const created = await file.stat();
      const { uid, gid } = owner ?? created;
      const changeOwner = () => file.chown(uid, gid).then(() => true, ignoreErrorCode("EPERM"));
      const owned = (uid === created.uid && gid === created.gid) || (await changeOwner());
      await file.chmod(mode);
      await file.sync();
      return owned === true;
    } finally {
      await file.close();
    }
  });
}

/**
 * Atomically replaces a private file (mode 0600). A crash leaves either the old or the new
 * contents.
 */
export async function writePrivateFile(
  disk: FileSystemOps,
  path: string,
  bytes: Uint8Array,
): Promise<void> {
  await renameIntoPlace(disk, path, (temporary) =>
    writeNewFile(disk, temporary, bytes, 0o600, undefined),
  );
  await syncDirectory(disk, dirname(path));
}

/** Calls `write` with a temporary path and renames the result to `path`. Cleans up on failure. */
export async function renameIntoPlace(
  disk: FileSystemOps,
  path: string,
  write: (temporary: string) => Promise<unknown>,
): Promise<void> {
  const temporary = getTemporaryPath(path);
  try {
    await write(temporary);
    await disk.rename(temporary, path);
  } catch (error) {
    await disk.rm(temporary, { force: true }).catch(() => {});
    throw error;
  }
}

/**
 * Returns the temporary path that {@link renameIntoPlace} uses. A file left there by a crash can
 * be deleted.
 */
export function getTemporaryPath(path: string): string {
  return resolve(dirname(path), `.${basename(path)}.tmp`);
}

/**
 * Fsyncs a directory so that a rename survives a crash. This is best effort, because some systems
 * cannot open or sync directories.
 */
export async function syncDirectory(disk: FileSystemOps, path: string): Promise<void> {
  try {
    const handle = await disk.open(path, "r");
    await withWriteSlot(`${path}/.`, () => handle.sync().finally(() => handle.close()));
  } catch (error) {
    if (getErrnoCode(error) === undefined) throw error;
  }
}

/** The contents and modification time of a file at the time it was read. */
export interface FileSnapshot {
  readonly text: string;
  /** Wall-clock time at which the file was last modified or moved into place. */
  readonly modified: number;
}

/** A frequently polled file that is re-read only when it has changed. */
export class CachedFile {
  readonly path: string;
  #stamp: string | undefined;
  #snapshot: FileSnapshot | undefined;

  constructor(path: string) {
    this.path = path;
  }

  /** Returns undefined if the file does not exist. Throws OperatorError if it is unreadable. */
  async read(): Promise<FileSnapshot | undefined> {
    try {
      const stats = await nodeFileSystem.stat(this.path);
      const stamp = getFileVersionToken(stats);
      if (stamp !== undefined && stamp === this.#stamp) return this.#snapshot;
      const bytes = await readFileIfExists(nodeFileSystem, this.path);
      this.#stamp = stamp;
      // A copy can preserve the source's mtime, but not its ctime.
      const modified = Math.max(stats.mtimeMs, stats.ctimeMs);
      this.#snapshot = bytes && { text: decodeText(bytes), modified };
      return this.#snapshot;
    } catch (error) {
      this.#stamp = undefined;
      if (getErrnoCode(error) === "ENOENT") return undefined;
      throw toFileSystemError(`cannot read ${this.path}`, error);
    }
  }
}
