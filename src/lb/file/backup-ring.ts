import { join } from "node:path";
import { type FileSystemOps, readFileIfExists, writePrivateFile } from "./disk.js";

/**
 * Keeps earlier versions of a file in a dedicated directory. Versions that the proxy loaded are
 * named like `000012-good`. Unconfirmed versions, which are saved just before they are overwritten,
 * are named like `000013-found`.
 *
 * The ring retains the newest `capacity` versions plus the rollback target, which is the last good
 * version or, if there is none, the oldest.
 */
export class BackupRing {
  readonly #directory: string;
  readonly #capacity: number;
  readonly #disk: FileSystemOps;
  /** File names of the backups, oldest first. */
  #names: readonly string[] = [];
  /** The last known good contents. They are cached, because every reconciliation reads them. */
  lastGood: Buffer | undefined;

  private constructor(directory: string, capacity: number, disk: FileSystemOps) {
    this.#directory = directory;
    this.#capacity = capacity;
    this.#disk = disk;
  }

  static async open(directory: string, capacity: number, disk: FileSystemOps): Promise<BackupRing> {
    await disk.mkdir(directory, { recursive: true, mode: 0o700 });
    const entries = await disk.readdir(directory);
    for (const entry of entries.filter((name) => name.endsWith(".tmp"))) {
      await disk.rm(join(directory, entry), { force: true });
    }
    const names = entries.filter((entry) => /^\d{6,}-(good|found)$/.test(entry));
    names.sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
    const ring = new BackupRing(directory, capacity, disk);
    ring.#names = names;
    ring.lastGood = await ring.#readBackup(names.findLast(isGood));
    return ring;
  }

  /** Returns the most recent backup, confirmed or not. */
  newest(): Promise<Buffer | undefined> {
    return this.#readBackup(this.#names.at(-1));
  }

  /**
   * Returns the contents to roll back to: the last good version, or the oldest backup if none was
   * confirmed.
   */
  async rollbackTarget(): Promise<Buffer | undefined> {
    return this.lastGood ?? (await this.#readBackup(this.#names[0]));
  }

  /** Backs up contents that are about to be overwritten, unless they equal the newest backup. */
  async backUp(bytes: Buffer): Promise<void> {
    if ((await this.newest())?.equals(bytes)) return;
    await this.#add(bytes, "found");
  }

  /** Records contents as the last known good version. */
  async confirm(bytes: Buffer): Promise<void> {
    if (this.lastGood?.equals(bytes)) return;
    await this.#add(bytes, "good");
    this.lastGood = bytes;
  }

  async #add(bytes: Buffer, kind: "good" | "found"): Promise<void> {
    const number = Number.parseInt(this.#names.at(-1) ?? "0", 10) + 1;
    const name = `${String(number).padStart(6, "0")}-${kind}`;
    await writePrivateFile(this.#disk, join(this.#directory, name), bytes);
    this.#names = [...this.#names, name];
    const rollbackName = this.#names.findLast(isGood) ?? this.#names[0];
    const expired = this.#names.slice(0, -this.#capacity).filter((entry) => entry !== rollbackName);
    for (const entry of expired) await this.#disk.rm(join(this.#directory, entry), { force: true });
    this.#names = this.#names.filter((entry) => !expired.includes(entry));
  }

  async #readBackup(name: string | undefined): Promise<Buffer | undefined> {
    return name === undefined
      ? undefined
      : readFileIfExists(this.#disk, join(this.#directory, name));
  }
}

function isGood(name: string): boolean {
  return name.endsWith("-good");
}
