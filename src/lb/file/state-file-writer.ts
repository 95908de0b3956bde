import { renameSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname } from "node:path";
import { replaceFile } from "../../system/replace-file.js";
import { getTemporaryPath, nodeFileSystem, syncDirectory, writeNewFile } from "./disk.js";

/**
 * The only writer of a state file, which never replaces a revision with an older one.
 *
 * Most revisions are written in the background, because a slow fsync must not stall the failure
 * detector. The rename that publishes a revision always runs on the event loop, so it is ordered with
 * respect to {@link flushSync}.
 */
export class StateFileWriter {
  readonly #path: string;
  readonly #serialize: () => string;
  readonly #onError: (error: unknown) => void;
  #revision = 0;
  #savedRevision = 0;
  #writing: Promise<void> | undefined;

  /** `onError` receives the errors of background writes. */
  constructor(path: string, serialize: () => string, onError: (error: unknown) => void) {
    this.#path = path;
    this.#serialize = serialize;
    this.#onError = onError;
  }

  /** Saves the contents soon. Changes during a write are coalesced into the next one. */
  markChanged(): void {
    this.#revision += 1;
    this.#writing ??= this.#writeUntilCurrent();
  }

  /** Saves the contents before it returns. Throws system errors unchanged. */
  flushSync(): void {
    replaceFile(this.#path, this.#serialize(), "owner");
    this.#savedRevision = this.#revision;
  }

  /** Resolves when no write is in flight. */
  async waitForWrites(): Promise<void> {
    await this.#writing;
  }

  async #writeUntilCurrent(): Promise<void> {
    let revision: number;
    do {
      revision = this.#revision;
      await this.#write(revision).catch(this.#onError);
    } while (revision < this.#revision);
    this.#writing = undefined;
  }

  async #write(revision: number): Promise<void> {
    const temporary = getTemporaryPath(this.#path);
    try {
      const bytes = Buffer.from(this.#serialize());
      await writeNewFile(nodeFileSystem, temporary, bytes, 0o600, undefined);
      if (revision <= this.#savedRevision) return;
      renameSync(temporary, this.#path);
      this.#savedRevision = revision;
      await syncDirectory(nodeFileSystem, dirname(this.#path));
    } finally {
      await rm(temporary, { force: true });
    }
  }
}
