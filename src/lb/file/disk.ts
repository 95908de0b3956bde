import type { Stats } from "node:fs";
import { mkdir, open, readdir, readlink, realpath, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { OperatorError } from "../../base/errors.js";
import { systemCode, systemFault } from "../../base/system-texts.js";
import { decodeAnyText } from "../../files/file-text.js";

/**
 * What is used of a disk. Not its blocking functions: a disk that takes a second to sync must not keep
 * the agent from answering probes. Tests make each of them fail.
 */
export type Disk = typeof realDisk;

export const realDisk = { mkdir, open, readdir, readlink, realpath, rename, rm, stat };

/** No file that is read here is larger, however it came there. */
const maxFileBytes = 16 * 1024 * 1024;

/** For `catch`: lets one error of the system pass as undefined, and throws all others again. */
export function ignoreCode(code: string): (thrown: unknown) => undefined {
  return (thrown) => {
    if (systemCode(thrown) !== code) throw thrown;
  };
}

export const ignoreMissing = ignoreCode("ENOENT");

/** An error of the disk in the operator's words: `cannot write FILE: no space left on device`. */
export function diskError(what: string, thrown: unknown, more = ""): OperatorError {
  if (thrown instanceof OperatorError) return thrown;
  if (systemCode(thrown) === undefined) throw thrown;
  return new OperatorError(`${what}: ${systemFault(thrown)}${more}`, { cause: thrown });
}

/** What a file holds, undefined if there is none. Throws for what is no ordinary file. */
export async function readBytes(disk: Disk, path: string): Promise<Buffer | undefined> {
  const stats = await disk.stat(path).catch(ignoreMissing);
  if (stats === undefined) return undefined;
  // A pipe would be waited for.
  if (!stats.isFile()) throw new OperatorError(`${path} is not an ordinary file`);
  if (stats.size > maxFileBytes) throw new OperatorError(`${path} is larger than 16 MiB`);
  const file = await disk.open(path, "r").catch(ignoreMissing);
  return file?.readFile().finally(() => file.close());
}

/** Times of files go in steps of some milliseconds. */
const stepOfTimes = 100;

/** Tells whether a file has changed; undefined if that was so lately that another change may have the same time. */
export function stampOf(stats: Stats | undefined): string | undefined {
  if (stats === undefined || Date.now() - stats.ctimeMs < stepOfTimes) return undefined;
  const { dev, ino, size, ctimeMs } = stats;
  return `${dev} ${ino} ${size} ${ctimeMs}`;
}

/** The file behind a link, so that the link stays, even if that file is not there. */
export async function behindLinks(disk: Disk, path: string): Promise<string> {
  const real = await disk.realpath(path).catch(ignoreMissing);
  if (real !== undefined) return real;
  const link = await disk.readlink(path).catch(() => undefined);
  return link === undefined ? resolve(path) : resolve(dirname(path), link);
}

/**
 * Writes a new file and makes sure that it is on the disk; whatever had the name is gone before. Gives
 * false if it could not be made `owner`'s.
 */
export async function writeNew(
  disk: Disk,
  path: string,
  bytes: Uint8Array,
  mode: number,
  owner: Pick<Stats, "uid" | "gid"> | undefined,
): Promise<boolean> {
  await disk.rm(path, { force: true });
  const file = await disk.open(path, "wx", 0o600);
  try {
    await file.writeFile(bytes);
    const own = await file.stat();
    const { uid, gid } = owner ?? own;
    const handOver = () => file.chown(uid, gid).then(() => true, ignoreCode("EPERM"));
    const owned = (uid === own.uid && gid === own.gid) || (await handOver());
    await file.chmod(mode);
    await file.sync();
    return owned === true;
  } finally {
    await file.close();
  }
}

/** Replaces a file of our own, mode 0600: a crash leaves the old one or the new one. */
export async function replaceOwn(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const temporary = temporaryOf(path);
  try {
    await writeNew(disk, temporary, bytes, 0o600, undefined);
    await disk.rename(temporary, path);
  } catch (error) {
    await disk.rm(temporary, { force: true }).catch(() => {});
    throw error;
  }
  await syncFolder(disk, dirname(path));
}

/** Where {@link replaceOwn} writes first; what lies there after a crash means nothing. */
export function temporaryOf(path: string): string {
  return resolve(dirname(path), `.${basename(path)}.tmp`);
}

/** So that a new name outlasts a crash; where folders cannot be opened or synced, it may not. */
export async function syncFolder(disk: Disk, path: string): Promise<void> {
  try {
    const folder = await disk.open(path, "r");
    await folder.sync().finally(() => folder.close());
  } catch (error) {
    if (systemCode(error) === undefined) throw error;
  }
}

/** A file as it was read. */
export interface SeenText {
  readonly text: string;
  /** When it came to its place as it is, as wall-clock time. */
  readonly modified: number;
}

/** A file that is looked at often, and read only when it has changed. */
export class KnownText {
  readonly path: string;
  #stamp: string | undefined;
  #seen: SeenText | undefined;

  constructor(path: string) {
    this.path = path;
  }

  /** undefined if there is no such file. Throws OperatorError if it cannot be read. */
  async read(): Promise<SeenText | undefined> {
    try {
      const stats = await realDisk.stat(this.path);
      const stamp = stampOf(stats);
      if (stamp !== undefined && stamp === this.#stamp) return this.#seen;
      const bytes = await readBytes(realDisk, this.path);
      this.#stamp = stamp;
      // Copies may bring the time of another file along, but not that of their making.
      const modified = Math.max(stats.mtimeMs, stats.ctimeMs);
      this.#seen = bytes && { text: decodeAnyText(bytes).text, modified };
      return this.#seen;
    } catch (error) {
      this.#stamp = undefined;
      if (systemCode(error) === "ENOENT") return undefined;
      throw diskError(`cannot read ${this.path}`, error);
    }
  }
}
