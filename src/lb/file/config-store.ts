import type { FileHandle } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { assert, OperatorError } from "../../base/errors.js";
import { errnoCode } from "../../base/system-texts.js";
import { decodeLossless, type Encoding, encodeFileText } from "../../files/file-text.js";
import { planInPlaceWrites, requiresInPlaceWrite } from "../../files/in-place.js";
import { BackupRing } from "./backup-ring.js";
import {
  behindLinks,
  type Disk,
  diskError,
  ignoreMissing,
  readBytes,
  realDisk,
  replaceOwn,
  stampOf,
  syncFolder,
  temporaryOf,
  writeNew,
} from "./disk.js";

export interface StoreOptions {
  /** The proxy's configuration file. */
  readonly file: string;
  /** Directory for this file's backups and journal. It is created if missing. */
  readonly folder: string;
  /** Number of backups to keep. */
  readonly backups: number;
  readonly disk?: Disk;
}

interface Staged {
  readonly path: string;
  readonly bytes: Buffer;
  /**
   * Whether the staged file cannot be renamed over the target, which must then be overwritten in
   * place.
   */
  readonly inPlace: boolean;
}

/**
 * Crash-safe storage for one configuration file. The file always holds either the complete old or
 * the complete new contents, and earlier versions are backed up.
 *
 * The file is replaced atomically, following symlinks and preserving owner and mode. Where that is
 * impossible, such as for a single file that is bind-mounted into a container, it is overwritten in
 * place, and a journal lets the next start finish an interrupted write. On I/O errors, all methods
 * throw OperatorError and leave the file unchanged.
 */
export class ConfigStore {
  /** One-line log message if an interrupted write was repaired, otherwise undefined. */
  recovered: string | undefined;
  readonly #file: string;
  readonly #folder: string;
  readonly #stagedAway: string;
  readonly #journal: string;
  readonly #disk: Disk;
  readonly #ring: BackupRing;
  #staged: Staged | undefined;
  /** Contents at the last read, on which the staged text is based. */
  #read: Buffer | undefined;
  /** Cached contents, which are valid until the file's change stamp differs. */
  #known: Readonly<{ stamp: string | undefined; bytes: Buffer; text: string }> | undefined;
  /** The contents that we last wrote. Only contents written by others need a backup. */
  #written: Buffer | undefined;
  /** Encoding detected at the last read, which writes preserve. */
  #encoding: Encoding = "utf8";

  private constructor(options: StoreOptions, disk: Disk, ring: BackupRing) {
    this.#file = options.file;
    this.#folder = options.folder;
    this.#stagedAway = join(options.folder, basename(options.file));
    this.#journal = join(options.folder, "rewrite");
    this.#disk = disk;
    this.#ring = ring;
  }

  /** Creates the directory, removes stale temporary files and finishes an interrupted write. */
  static async open(options: StoreOptions): Promise<ConfigStore> {
    const { disk = realDisk, folder, file, backups } = options;
    try {
      await disk.mkdir(folder, { recursive: true, mode: 0o700 });
      const ring = await BackupRing.open(join(folder, "backups"), backups, disk);
      const store = new ConfigStore(options, disk, ring);
      await store.#removeLeftovers();
      // If the replay fails now, every read retries it.
      await store.#completeRewrite().catch(() => {});
      return store;
    } catch (error) {
      throw diskError(`cannot keep earlier contents of ${file} in ${folder}`, error);
    }
  }

  /** Returns the file's contents, or undefined if it does not exist. */
  async read(): Promise<string | undefined> {
    try {
      await this.#completeRewrite();
      const target = await this.#target();
      const stamp = stampOf(await this.#disk.stat(target).catch(ignoreMissing));
      if (stamp !== undefined && stamp === this.#known?.stamp && this.#read === this.#known.bytes) {
        return this.#known.text;
      }
      this.#read = await readBytes(this.#disk, target);
      if (this.#read === undefined) return undefined;
      const { text, encoding } = decodeLossless(this.#read);
      this.#encoding = encoding;
      this.#known = { stamp, bytes: this.#read, text };
      return text;
    } catch (error) {
      throw diskError(`cannot read ${this.#file}`, error);
    }
  }

  /**
   * Writes `text` to a staging file for validation and returns its path. The staging file is a
   * dotfile next to the target, so `include *` does not match it. If that directory is read-only,
   * the state directory is used instead.
   */
  async stage(text: string): Promise<string> {
    const bytes = encodeFileText({ text, encoding: this.#encoding });
    try {
      const target = await this.#target();
      const owner = await this.#disk.stat(target).catch(ignoreMissing);
      const mode = owner === undefined ? 0o600 : owner.mode & 0o777;
      const path = stagedBeside(target);
      try {
        const owned = await writeNew(this.#disk, path, bytes, mode, owner);
        this.#staged = { path, bytes, inPlace: !owned };
      } catch (error) {
        await this.#disk.rm(path, { force: true }).catch(() => {});
        if (!folderIsNotOurs.has(errnoCode(error) ?? "") || owner === undefined) throw error;
        await writeNew(this.#disk, this.#stagedAway, bytes, 0o600, undefined);
        this.#staged = { path: this.#stagedAway, bytes, inPlace: true };
      }
      return this.#staged.path;
    } catch (error) {
      await this.discard();
      throw diskError(`cannot write ${this.#file}`, error, "; it stays as it is");
    }
  }

  /** Removes the staged file. */
  async discard(): Promise<void> {
    this.#staged = undefined;
    await this.#removeLeftovers();
  }

  /**
   * Backs up the current file and replaces it with the staged one. Throws without changing anything
   * if another program modified the file since it was read.
   */
  async commit(): Promise<void> {
    const staged = this.#staged;
    assert(staged !== undefined, "nothing was staged");
    try {
      const target = await this.#target();
      const before = await readBytes(this.#disk, target);
      if (!same(before, this.#read)) {
        throw new OperatorError(
          `${this.#file} was changed by another program just now; it stays as it is and is read again`,
        );
      }
      if (before !== undefined) await this.#ring.keep(before);
      await this.#put(staged, target, before);
    } catch (error) {
      await this.discard();
      throw diskError(`cannot replace ${this.#file}`, error, "; it stays as it is");
    }
    this.#read = staged.bytes;
    this.#staged = undefined;
  }

  /**
   * Records the last read or committed contents as known good. Call this once the proxy has loaded
   * them.
   */
  async confirm(): Promise<void> {
    try {
      if (this.#read !== undefined) await this.#ring.confirm(this.#read);
    } catch (error) {
      throw diskError(`cannot keep a copy of ${this.#file} in ${this.#folder}`, error);
    }
  }

  /** Returns the last known good contents, which may come from an earlier run. */
  lastGood(): string | undefined {
    const good = this.#ring.lastGood;
    return good === undefined ? undefined : decodeLossless(good).text;
  }

  /**
   * Rolls the file back to the last good version, or to the oldest backup if none was confirmed.
   * Returns the restored text, or undefined if there is no backup.
   *
   * `merge` combines the current text with the backup; by default the backup replaces it entirely.
   * Changes by other programs are backed up first.
   */
  async restore(
    merge = (_text: string, good: string): string => good,
  ): Promise<string | undefined> {
    const bytes = await this.#ring.refuge();
    if (bytes === undefined) return undefined;
    try {
      const target = await this.#target();
      const before = await readBytes(this.#disk, target);
      const good = decodeLossless(bytes);
      const found = before === undefined ? undefined : decodeLossless(before);
      this.#read = before;
      const text = found === undefined ? good.text : merge(found.text, good.text);
      this.#encoding = (text === good.text ? good : (found ?? good)).encoding;
      if (text === found?.text) return text;
      if (before !== undefined && !same(before, this.#written)) await this.#ring.keep(before);
      await this.stage(text);
      assert(this.#staged !== undefined, "it was staged just now");
      const { bytes: restored } = this.#staged;
      await this.#put(this.#staged, target, before);
      this.#staged = undefined;
      this.#read = restored;
      return text;
    } catch (error) {
      await this.discard();
      throw diskError(`cannot restore ${this.#file}`, error);
    }
  }

  /** Resolves symlinks on every call, because they can change at any time. */
  #target(): Promise<string> {
    return behindLinks(this.#disk, this.#file);
  }

  async #removeLeftovers(): Promise<void> {
    const target = await this.#target().catch(() => this.#file);
    for (const path of [stagedBeside(target), this.#stagedAway, temporaryOf(this.#journal)]) {
      // Ignore errors: a read-only directory contains no leftovers.
      await this.#disk.rm(path, { force: true }).catch(() => {});
    }
  }

  async #put(staged: Staged, target: string, before: Buffer | undefined): Promise<void> {
    if (!staged.inPlace || before === undefined) {
      try {
        await this.#disk.rename(staged.path, target);
        this.#written = staged.bytes;
        await syncFolder(this.#disk, dirname(target));
        return;
      } catch (error) {
        if (!requiresInPlaceWrite(errnoCode(error)) || before === undefined) throw error;
      }
    }
    await replaceOwn(this.#disk, this.#journal, staged.bytes);
    await this.#rewrite(target, staged.bytes, before);
    this.#written = staged.bytes;
    await this.#endRewrite();
    await this.#removeLeftovers();
  }

  /**
   * Overwrites the file in place. On failure, either `before` is restored or the journal remains
   * for a later replay.
   */
  async #rewrite(target: string, bytes: Buffer, before: Buffer): Promise<void> {
    const file = await this.#disk.open(target, "r+").catch(async (error) => {
      await this.#endRewrite();
      throw error;
    });
    try {
      await overwrite(file, bytes, before.length);
    } catch (error) {
      await overwrite(file, before, before.length).catch((again) => {
        throw diskError(`${this.#file} is half written and completed at the next try`, again);
      });
      await this.#endRewrite();
      throw error;
    } finally {
      await file.close();
    }
  }

  async #endRewrite(): Promise<void> {
    await this.#disk.rm(this.#journal, { force: true });
    await syncFolder(this.#disk, this.#folder);
  }

  /** Finishes an in-place write that a crash or an I/O error interrupted. */
  async #completeRewrite(): Promise<void> {
    const intended = await readBytes(this.#disk, this.#journal);
    if (intended === undefined) return;
    const target = await this.#target();
    const found = await readBytes(this.#disk, target);
    const before = await this.#ring.newest();
    if (found !== undefined && !found.equals(intended) && !same(found, before)) {
      const torn = join(this.#folder, "torn");
      await replaceOwn(this.#disk, torn, found);
      const file = await this.#disk.open(target, "r+");
      await overwrite(file, intended, found.length).finally(() => file.close());
      this.recovered = `${this.#file} was half written; it was completed, and what was found is kept in ${torn}`;
    }
    await this.#endRewrite();
  }
}

function stagedBeside(target: string): string {
  return join(dirname(target), `.${basename(target)}.gossipd-staged`);
}

/**
 * Error codes for a directory in which we cannot create files. The existing file may still be
 * writable.
 */
const folderIsNotOurs: ReadonlySet<string> = new Set(["EACCES", "EPERM", "EROFS"]);

async function overwrite(file: FileHandle, content: Buffer, oldLength: number): Promise<void> {
  for (const { bytes, position } of planInPlaceWrites(content, oldLength)) {
    for (let done = 0; done < bytes.length; ) {
      done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
    }
    await file.sync();
  }
  await file.truncate(content.length);
  await file.sync();
}

function same(one: Buffer | undefined, other: Buffer | undefined): boolean {
  return one === undefined || other === undefined ? one === other : one.equals(other);
}
