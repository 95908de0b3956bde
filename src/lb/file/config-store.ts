import type { FileHandle } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { assert, OperatorError } from "../../base/errors.js";
import { systemCode } from "../../base/system-texts.js";
import { decodeAnyText, type Encoding, encodeFileText } from "../../files/file-text.js";
import { isOnlyInPlace, writesInPlace } from "../../files/in-place.js";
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
  /** A folder for this file alone: earlier contents and the journal; made if it is not there. */
  readonly folder: string;
  /** How many earlier contents are kept. */
  readonly backups: number;
  readonly disk?: Disk;
}

interface Staged {
  readonly path: string;
  readonly bytes: Buffer;
  /** It cannot be moved to its place: only the content of the file there can be replaced. */
  readonly inPlace: boolean;
}

/**
 * One configuration file on the disk: at any moment, also after a crash, it is a whole old one or a
 * whole new one, and what it was before is kept.
 *
 * It is replaced by a new file of the same owner and mode, through links. Where that is impossible, as
 * for a single file that is mounted into a container, its content is overwritten, and a journal lets
 * the next start complete what a crash interrupted. All methods throw OperatorError for what the disk
 * refuses; the file is then as it was.
 */
export class ConfigStore {
  /** What the last run left half done and how it was put right, one line for the log; undefined if nothing. */
  recovered: string | undefined;
  readonly #file: string;
  readonly #folder: string;
  readonly #stagedAway: string;
  readonly #journal: string;
  readonly #disk: Disk;
  readonly #ring: BackupRing;
  #staged: Staged | undefined;
  /** What the file held when it was read last: what the staged text was made from. */
  #read: Buffer | undefined;
  /** What was read last, which is not read again before it changes. */
  #known: Readonly<{ stamp: string | undefined; bytes: Buffer; text: string }> | undefined;
  /** What we wrote last: only what others wrote has to be kept. */
  #written: Buffer | undefined;
  /** The store writes in the encoding that it read. */
  #encoding: Encoding = "utf8";

  private constructor(options: StoreOptions, disk: Disk, ring: BackupRing) {
    this.#file = options.file;
    this.#folder = options.folder;
    this.#stagedAway = join(options.folder, basename(options.file));
    this.#journal = join(options.folder, "rewrite");
    this.#disk = disk;
    this.#ring = ring;
  }

  /** Makes the folder, removes leftovers of a crash and completes what it interrupted. */
  static async open(options: StoreOptions): Promise<ConfigStore> {
    const { disk = realDisk, folder, file, backups } = options;
    try {
      await disk.mkdir(folder, { recursive: true, mode: 0o700 });
      const ring = await BackupRing.open(join(folder, "backups"), backups, disk);
      const store = new ConfigStore(options, disk, ring);
      await store.#removeLeftovers();
      // If that fails now, each read tries again.
      await store.#completeRewrite().catch(() => {});
      return store;
    } catch (error) {
      throw diskError(`cannot keep earlier contents of ${file} in ${folder}`, error);
    }
  }

  /** What the file holds, undefined if there is none. */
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
      const { text, encoding } = decodeAnyText(this.#read);
      this.#encoding = encoding;
      this.#known = { stamp, bytes: this.#read, text };
      return text;
    } catch (error) {
      throw diskError(`cannot read ${this.#file}`, error);
    }
  }

  /**
   * Writes the text beside the file, where the checker can read it, and gives the path. Its name begins
   * with a dot, so that no `include *` finds it. In a folder that is read-only it is in ours instead.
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
        if (!folderIsNotOurs.has(systemCode(error) ?? "") || owner === undefined) throw error;
        await writeNew(this.#disk, this.#stagedAway, bytes, 0o600, undefined);
        this.#staged = { path: this.#stagedAway, bytes, inPlace: true };
      }
      return this.#staged.path;
    } catch (error) {
      await this.discard();
      throw diskError(`cannot write ${this.#file}`, error, "; it stays as it is");
    }
  }

  /** Removes what was staged and is not wanted. */
  async discard(): Promise<void> {
    this.#staged = undefined;
    await this.#removeLeftovers();
  }

  /**
   * Puts what was staged in its place; what was there is kept. Throws without a change if another program
   * changed the file since it was read.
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

  /** The proxy serves what was read or committed last: that is the last good content from now on. */
  async confirm(): Promise<void> {
    try {
      if (this.#read !== undefined) await this.#ring.confirm(this.#read);
    } catch (error) {
      throw diskError(`cannot keep a copy of ${this.#file} in ${this.#folder}`, error);
    }
  }

  /** What was confirmed last, by this process or an earlier one. */
  lastGood(): string | undefined {
    const good = this.#ring.lastGood;
    return good === undefined ? undefined : decodeAnyText(good).text;
  }

  /**
   * Puts the last good content back, or what was found first if there is none, and gives it; undefined
   * if nothing is known. `merge` says what of it the text that is there now gets: all, if it is not given.
   * What another program wrote meanwhile is kept.
   */
  async restore(
    merge = (_text: string, good: string): string => good,
  ): Promise<string | undefined> {
    const bytes = await this.#ring.refuge();
    if (bytes === undefined) return undefined;
    try {
      const target = await this.#target();
      const before = await readBytes(this.#disk, target);
      const good = decodeAnyText(bytes);
      const found = before === undefined ? undefined : decodeAnyText(before);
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

  /** Where the file really is; links may be changed at any time. */
  #target(): Promise<string> {
    return behindLinks(this.#disk, this.#file);
  }

  async #removeLeftovers(): Promise<void> {
    const target = await this.#target().catch(() => this.#file);
    for (const path of [stagedBeside(target), this.#stagedAway, temporaryOf(this.#journal)]) {
      // In a folder that is read-only there are none.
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
        if (!isOnlyInPlace(systemCode(error)) || before === undefined) throw error;
      }
    }
    await replaceOwn(this.#disk, this.#journal, staged.bytes);
    await this.#rewrite(target, staged.bytes, before);
    this.#written = staged.bytes;
    await this.#endRewrite();
    await this.#removeLeftovers();
  }

  /** Overwrites the content; if that fails, `before` is there again, or the journal still is. */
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

  /** Does again what a crash, or a disk that failed, may have left half done. */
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

/** A new file cannot be made there, but the one that is there may be ours to write. */
const folderIsNotOurs: ReadonlySet<string> = new Set(["EACCES", "EPERM", "EROFS"]);

async function overwrite(file: FileHandle, content: Buffer, oldLength: number): Promise<void> {
  for (const { bytes, position } of writesInPlace(content, oldLength)) {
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
