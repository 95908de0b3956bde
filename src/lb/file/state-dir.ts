import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { reasonOf } from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import type { Log } from "../../base/log.js";
import type { Notes } from "../proxy.js";
import { hashOf } from "../text-hash.js";
import { lockFolder } from "./dir-lock.js";
import { diskError, readBytes, realDisk, replaceOwn } from "./disk.js";

/** What is kept in another form is as good as lost: it is made anew. */
const format = 1;

/**
 * The folder in which the load balancer keeps what must outlast the process; of one process at a time.
 * All that is in it can be lost: it is made anew from the members and from what the proxies serve.
 */
export class StateDir {
  readonly path: string;
  /** undefined: only to read. */
  readonly #unlock: (() => Promise<void>) | undefined;
  readonly #log: Log;
  /** The notes that are being written; at most one write per balancer. */
  readonly #writing = new Map<Notes, Promise<void>>();

  private constructor(path: string, log: Log, unlock?: () => Promise<void>) {
    this.path = path;
    this.#unlock = unlock;
    this.#log = log;
  }

  /** Makes the folder for its owner alone and takes it. Throws StateInUseError or another OperatorError. */
  static async open(path: string, log: Log): Promise<StateDir> {
    try {
      await mkdir(path, { recursive: true, mode: 0o700 });
      return new StateDir(path, log, await lockFolder(path));
    } catch (error) {
      const what = `cannot use the folder ${path} (state_dir)`;
      throw diskError(what, error, "; name another one in the configuration");
    }
  }

  /** Reads what is there beside the process that has the folder, and keeps nothing. */
  static look(path: string, log: Log): StateDir {
    return new StateDir(path, log);
  }

  /**
   * What is kept of a balancer: notes, and a folder for earlier contents of its file, see ConfigStore. Another file
   * under the same name is another balancer: what was written and served in one says nothing of the other.
   */
  async balancer(name: string, file: string): Promise<{ notes: Notes; folder: string }> {
    // Names of balancers are the operator's, not the network's.
    const kept = async (key: string) => ({
      notes: await this.notes(`notes-${encodeURIComponent(key)}`),
      folder: join(this.path, `file-${encodeURIComponent(key)}`),
    });
    const first = await kept(name);
    const known = first.notes.read("file");
    // No balancer can be called like that.
    if (known !== undefined && known !== file) return kept(`${name} ${hashOf(file).slice(0, 12)}`);
    first.notes.write("file", file);
    return first;
  }

  /** Replaces a file. Throws OperatorError; the old one is still there then. */
  async write(name: string, text: string): Promise<void> {
    const path = join(this.path, name);
    try {
      await replaceOwn(realDisk, path, Buffer.from(text));
    } catch (error) {
      throw diskError(`cannot write ${path}`, error);
    }
  }

  /** What was remembered under this name; undefined if it was never, or is not readable. */
  async recall(name: string): Promise<unknown> {
    const path = join(this.path, `${name}.json`);
    try {
      const bytes = await readBytes(realDisk, path);
      if (bytes === undefined) return undefined;
      const kept: unknown = JSON.parse(bytes.toString("utf8"));
      if (isObject(kept) && kept.format === format) return kept.value;
      this.#log.warn({ path }, "kept in another form, made anew");
    } catch (error) {
      this.#log.warn({ path, error: reasonOf(error) }, "cannot be read, made anew");
    }
    return undefined;
  }

  /** Keeps a JSON value for the next run. Throws OperatorError. */
  async remember(name: string, value: unknown): Promise<void> {
    await this.write(`${name}.json`, `${JSON.stringify({ format, value })}\n`);
  }

  /** The notes of one balancer's proxy, written behind: one write at a time, and one more if there is news. */
  async notes(name: string): Promise<Notes> {
    const kept = await this.recall(name);
    const values = new Map(typeof kept === "object" && kept !== null ? Object.entries(kept) : []);
    let hasNews = false;
    const writeNews = async (): Promise<void> => {
      while (hasNews) {
        hasNews = false;
        await this.remember(name, Object.fromEntries(values)).catch((error: unknown) => {
          this.#log.warn({ error: reasonOf(error) }, "notes are not kept");
        });
      }
      this.#writing.delete(notes);
    };
    const notes: Notes = {
      read: (key) => values.get(key),
      write: (key, value) => {
        if (JSON.stringify(values.get(key)) === JSON.stringify(value)) return;
        values.set(key, value);
        hasNews = true;
        if (this.#unlock && !this.#writing.has(notes)) this.#writing.set(notes, writeNews());
      },
    };
    return notes;
  }

  /** Waits until all is written, and releases the folder. */
  async close(): Promise<void> {
    for (const writing of this.#writing.values()) await writing;
    await this.#unlock?.();
  }
}
