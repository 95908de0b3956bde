import { decodeAnyText } from "../../files/file-text.js";
import { codeOf, diskError, readBytes, realDisk, stampOf } from "./disk.js";

/** A file as it was read. The same object for as long as the file does not change. */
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
      const text = bytes && decodeAnyText(bytes).text;
      // Copies may bring the time of another file along, but not that of their making.
      const modified = Math.max(stats.mtimeMs, stats.ctimeMs);
      if (text !== this.#seen?.text || modified !== this.#seen?.modified) {
        this.#seen = text === undefined ? undefined : { text, modified };
      }
      return this.#seen;
    } catch (error) {
      this.#stamp = undefined;
      this.#seen = undefined;
      if (codeOf(error) === "ENOENT") return undefined;
      throw diskError(`cannot read ${this.path}`, error);
    }
  }
}
