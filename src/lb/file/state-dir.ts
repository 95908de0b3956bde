import { link, mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { isCount, isObject, parseObject } from "../../base/json-object.js";
import type { Log } from "../../base/log.js";
import { systemFault } from "../../base/system-texts.js";
import { birthOf } from "../../system/processes.js";
import type { Notes } from "../proxy.js";
import { processRuns } from "../report/read-status.js";
import { shortHash } from "../text-hash.js";
import { diskError, ignoreCode, ignoreMissing, readBytes, realDisk, replaceOwn } from "./disk.js";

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
    if (known !== undefined && known !== file) return kept(`${name} ${shortHash(file)}`);
    first.notes.write("file", file);
    return first;
  }

  /** What an earlier run kept in a file; undefined if there is none, or it is not readable. */
  async #recall(path: string): Promise<unknown> {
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

  /** Keeps a JSON value for the next run, or says in the log that it cannot. */
  async #remember(path: string, value: unknown): Promise<void> {
    const bytes = Buffer.from(`${JSON.stringify({ format, value })}\n`);
    await replaceOwn(realDisk, path, bytes).catch((thrown: unknown) => {
      const error = `cannot write ${path}: ${systemFault(thrown)}`;
      this.#log.warn({ error }, "notes are not kept");
    });
  }

  /** The notes of one balancer's proxy, written behind: one write at a time, and one more if there is news. */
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

  /** Waits until all is written, and releases the folder. */
  async close(): Promise<void> {
    for (const writing of this.#writing.values()) await writing;
    await this.#unlock?.();
  }
}

/** The state folder is another process's. */
export class StateInUseError extends OperatorError {}

/** Each other process that takes the lock at the same time ends one try. */
const maxTries = 100;

/** Each lock of this process has a draft of its own. */
let drafts = 0;

/**
 * Holds a folder for one process. The lock of a process that is gone is taken over, also if another one
 * has its number by now.
 *
 * The file `lock-N` with the highest N names the owner. To take the lock is to make the next
 * one; only then are the earlier ones removed, so no process can remove one that is newer than it knows.
 *
 * Gives the function that releases it. Throws {@link StateInUseError} if a process that runs has it.
 */
async function lockFolder(folder: string): Promise<() => Promise<void>> {
  drafts += 1;
  // It gets its name with its content: an empty lock would look free.
  const draft = join(folder, `.lock-${process.pid}-${drafts}`);
  const started = (await birthOf(process.pid)) ?? "";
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
        // The file stays: were it removed, its number could be given twice.
        await writeFile(draft, "{}", { mode: 0o600 });
        await rename(draft, path);
      };
    }
  } finally {
    await rm(draft, { force: true });
  }
  throw new OperatorError(`cannot take ${folder}: others take it all the time`);
}

/** The number after the newest lock, whose owner is gone. */
async function freeNumber(folder: string): Promise<number> {
  const newest = Math.max(0, ...(await numbersIn(folder)));
  const text = await readFile(join(folder, `lock-${newest}`), "utf8").catch(ignoreMissing);
  const { pid, started } = parseObject(text ?? "") ?? {};
  if (!isCount(pid) || pid === 0 || !(await runs(pid, started))) return newest + 1;
  const fault = `${folder} is in use by process ${pid}: give each process a state_dir of its own`;
  throw new StateInUseError(fault);
}

async function numbersIn(folder: string): Promise<number[]> {
  const names = await readdir(folder);
  return names.filter((name) => /^lock-\d{1,15}$/.test(name)).map((name) => Number(name.slice(5)));
}

/** `started` tells it apart from a later process with its number; empty where the system does not say. */
async function runs(pid: number, started: unknown): Promise<boolean> {
  const start = await birthOf(pid);
  if (start !== undefined) return start === started;
  return started === "" && processRuns(pid);
}
