import { link, mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { errorMessage, OperatorError } from "../../base/errors.js";
import { isNonNegativeInteger, isObject, parseObject } from "../../base/json-object.js";
import type { Log } from "../../base/log.js";
import { formatSystemError } from "../../base/system-texts.js";
import { readProcessStartId } from "../../system/processes.js";
import type { Notes } from "../proxy.js";
import { processRuns } from "../report/read-status.js";
import { shortHash } from "../text-hash.js";
import { diskError, ignoreCode, ignoreMissing, readBytes, realDisk, replaceOwn } from "./disk.js";

/** Format version of the state files. Files in any other format are discarded and rebuilt. */
const format = 1;

/**
 * The directory that holds the load balancer's persistent state, locked by one process at a time.
 * All of the state can be rebuilt from cluster membership and the live proxies.
 */
export class StateDir {
  readonly path: string;
  /** Releases the lock. Undefined in read-only mode. */
  readonly #unlock: (() => Promise<void>) | undefined;
  readonly #log: Log;
  /** Pending writes, at most one per state store. */
  readonly #writing = new Map<Notes, Promise<void>>();

  private constructor(path: string, log: Log, unlock?: () => Promise<void>) {
    this.path = path;
    this.#unlock = unlock;
    this.#log = log;
  }

  /**
   * Creates the directory with mode 0700 and locks it. Throws StateInUseError or another
   * OperatorError.
   */
  static async open(path: string, log: Log): Promise<StateDir> {
    try {
      await mkdir(path, { recursive: true, mode: 0o700 });
      return new StateDir(path, log, await lockFolder(path));
    } catch (error) {
      const what = `cannot use the folder ${path} (state_dir)`;
      throw diskError(what, error, "; name another one in the configuration");
    }
  }

  /** Opens the directory without locking it. Nothing is written to disk. */
  static look(path: string, log: Log): StateDir {
    return new StateDir(path, log);
  }

  /**
   * Returns a balancer's state store and its backup directory (see ConfigStore). A balancer with
   * the same name but a different file gets separate state, because the old state does not apply to
   * the new file.
   */
  async balancer(name: string, file: string): Promise<{ notes: Notes; folder: string }> {
    // Balancer names come from the configuration, never from the network.
    const kept = async (key: string) => ({
      notes: await this.notes(`notes-${encodeURIComponent(key)}`),
      folder: join(this.path, `file-${encodeURIComponent(key)}`),
    });
    const first = await kept(name);
    const known = first.notes.read("file");
    // This key cannot collide with a balancer name, because names cannot contain spaces.
    if (known !== undefined && known !== file) return kept(`${name} ${shortHash(file)}`);
    first.notes.write("file", file);
    return first;
  }

  /**
   * Loads a value saved by an earlier run. Returns undefined if the file is missing or unreadable.
   */
  async #recall(path: string): Promise<unknown> {
    try {
      const bytes = await readBytes(realDisk, path);
      if (bytes === undefined) return undefined;
      const kept: unknown = JSON.parse(bytes.toString("utf8"));
      if (isObject(kept) && kept.format === format) return kept.value;
      this.#log.warn({ path }, "kept in another form, made anew");
    } catch (error) {
      this.#log.warn({ path, error: errorMessage(error) }, "cannot be read, made anew");
    }
    return undefined;
  }

  /** Saves a JSON value for the next run. Failures are only logged. */
  async #remember(path: string, value: unknown): Promise<void> {
    const bytes = Buffer.from(`${JSON.stringify({ format, value })}\n`);
    await replaceOwn(realDisk, path, bytes).catch((thrown: unknown) => {
      const error = `cannot write ${path}: ${formatSystemError(thrown)}`;
      this.#log.warn({ error }, "notes are not kept");
    });
  }

  /**
   * Opens a write-behind state store. One write is in flight at a time, and changes made during it
   * are coalesced into the next write.
   */
  async notes(name: string): Promise<Notes> {
    const path = join(this.path, `${name}.json`);
    const kept = await this.#recall(path);
    const values = new Map(typeof kept === "object" && kept !== null ? Object.entries(kept) : []);
    let hasNews = false;
    const writeNews = async (): Promise<void> => {
      while (hasNews) {
        hasNews = false;
        await this.#remember(path, Object.fromEntries(values));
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

  /** Flushes pending writes and releases the lock. */
  async close(): Promise<void> {
    for (const writing of this.#writing.values()) await writing;
    await this.#unlock?.();
  }
}

/** Thrown when another process holds the lock on the state directory. */
export class StateInUseError extends OperatorError {}

/** Maximum number of lock attempts. Each concurrent contender can make one attempt fail. */
const maxTries = 100;

/** Gives each lock in this process a unique temporary file name. */
let drafts = 0;

/**
 * Locks a directory for this process. A stale lock is taken over, even if its PID has been reused.
 *
 * The `lock-N` file with the highest N identifies the owner. A process acquires the lock by
 * creating the next file and only then removes the older ones, so it never removes a lock that is
 * newer than its own.
 *
 * Returns a function that releases the lock. Throws {@link StateInUseError} if a running process
 * holds it.
 */
async function lockFolder(folder: string): Promise<() => Promise<void>> {
  drafts += 1;
  // Write the contents first and hard-link the file into place, because an empty lock file would
  // look released.
  const draft = join(folder, `.lock-${process.pid}-${drafts}`);
  const started = (await readProcessStartId(process.pid)) ?? "";
  await writeFile(draft, JSON.stringify({ pid: process.pid, started }), { mode: 0o600 });
  try {
    for (let tries = 0; tries < maxTries; tries += 1) {
      const number = await freeNumber(folder);
      const path = join(folder, `lock-${number}`);
      const isLinked = await link(draft, path).then(() => true, ignoreCode("EEXIST"));
      if (!isLinked) continue;
      const others = await numbersIn(folder);
      if (Math.max(...others) > number) {
        await rm(path, { force: true });
        continue;
      }
      for (const other of others.filter((one) => one < number)) {
        await rm(join(folder, `lock-${other}`), { force: true });
      }
      return async () => {
        // Keep the file, so that its number is never reused.
        await writeFile(draft, "{}", { mode: 0o600 });
        await rename(draft, path);
      };
    }
  } finally {
    await rm(draft, { force: true });
  }
  throw new OperatorError(`cannot take ${folder}: others take it all the time`);
}

/**
 * Returns the next lock number. Throws StateInUseError if the owner of the newest lock is still
 * running.
 */
async function freeNumber(folder: string): Promise<number> {
  const newest = Math.max(0, ...(await numbersIn(folder)));
  const text = await readFile(join(folder, `lock-${newest}`), "utf8").catch(ignoreMissing);
  const { pid, started } = parseObject(text ?? "") ?? {};
  if (!isNonNegativeInteger(pid) || pid === 0 || !(await runs(pid, started))) return newest + 1;
  const fault = `${folder} is in use by process ${pid}: give each process a state_dir of its own`;
  throw new StateInUseError(fault);
}

async function numbersIn(folder: string): Promise<number[]> {
  const names = await readdir(folder);
  return names.filter((name) => /^lock-\d{1,15}$/.test(name)).map((name) => Number(name.slice(5)));
}

/**
 * Returns true if the lock owner is still running. `started` guards against PID reuse, and is empty
 * on systems that do not report start times.
 */
async function runs(pid: number, started: unknown): Promise<boolean> {
  const start = await readProcessStartId(pid);
  if (start !== undefined) return start === started;
  return started === "" && processRuns(pid);
}
