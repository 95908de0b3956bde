import { link, mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { getErrorMessage, OperatorError } from "../../base/errors.js";
import { isNonNegativeInteger, isObject, tryParseJsonObject } from "../../base/json/json-object.js";
import { parseFirstJsonValue } from "../../base/json/json-value.js";
import type { StructuredLogger } from "../../base/log.js";
import { formatSystemError } from "../../base/system-errors.js";
import { isPidRunning } from "../../system/process-group.js";
import { readProcessIdentity } from "../../system/processes.js";
import type { StateStore } from "../model/state-store.js";
import { computeShortHash } from "../model/text-hash.js";
import { ignoreErrorCode, nodeFileSystem, readFileIfExists, toFileSystemError } from "./disk.js";
import { StateFileWriter } from "./state-file-writer.js";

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
  readonly #log: StructuredLogger;
  readonly #writers: StateFileWriter[] = [];

  private constructor(path: string, log: StructuredLogger, unlock?: () => Promise<void>) {
    this.path = path;
    this.#unlock = unlock;
    this.#log = log;
  }

  /**
   * Creates the directory with mode 0700 and locks it. Throws StateDirLockedError if another
   * process holds the lock, and OperatorError on I/O errors.
   */
  static async open(path: string, log: StructuredLogger): Promise<StateDir> {
    try {
      await mkdir(path, { recursive: true, mode: 0o700 });
      return new StateDir(path, log, await lockDirectory(path));
    } catch (error) {
      const prefix = `cannot use state directory ${path}`;
      throw toFileSystemError(prefix, error, '; set "state_dir" to a writable directory');
    }
  }

  /** Opens the directory without locking it. Nothing is written to disk. */
  static openReadOnly(path: string, log: StructuredLogger): StateDir {
    return new StateDir(path, log);
  }

  /**
   * Returns a balancer's state store and its backup directory (see ConfigStore). A balancer with
   * the same name but a different file gets separate state, because the old state does not apply to
   * the new file.
   */
  async openBalancerState(
    name: string,
    file: string,
  ): Promise<{ stateStore: StateStore; directory: string }> {
    // Balancer names come from the configuration, never from the network.
    const openState = async (key: string) => ({
      stateStore: await this.openStore(`notes-${encodeURIComponent(key)}`),
      directory: join(this.path, `file-${encodeURIComponent(key)}`),
    });
    const first = await openState(name);
    const storedFile = first.stateStore.read("file");
    // The space in the new key prevents a collision with another balancer, because balancer names
    // cannot contain spaces.
    if (storedFile !== undefined && storedFile !== file)
      return openState(`${name} ${computeShortHash(file)}`);
    first.stateStore.write("file", file);
    return first;
  }

  /**
   * Loads a value saved by an earlier run. Returns undefined if the file is missing or unreadable.
   */
  async #load(path: string): Promise<unknown> {
    try {
      const bytes = await readFileIfExists(nodeFileSystem, path);
      if (bytes === undefined) return undefined;
      const stored: unknown = parseFirstJsonValue(bytes.toString("utf8"));
      if (isObject(stored) && stored.format === format) return stored.value;
      this.#log.warn({ path }, "ignoring state file in an unsupported format");
    } catch (error) {
      this.#log.warn({ path, error: getErrorMessage(error) }, "ignoring unreadable state file");
    }
    return undefined;
  }

  /** Opens a write-behind state store. Failures of its background writes are only logged. */
  async openStore(name: string): Promise<StateStore> {
    const path = join(this.path, `${name}.json`);
    const stored = await this.#load(path);
    const values = new Map(
      typeof stored === "object" && stored !== null ? Object.entries(stored) : [],
    );
    const writer =
      this.#unlock &&
      new StateFileWriter(
        path,
        () => `${JSON.stringify({ format, value: Object.fromEntries(values) })}\n`,
        (cause) => {
          const error = `cannot write ${path}: ${formatSystemError(cause)}`;
          this.#log.warn({ error }, "failed to save balancer state");
        },
      );
    if (writer !== undefined) this.#writers.push(writer);
    return {
      read: (key) => values.get(key),
      write: (key, value) => {
        if (JSON.stringify(values.get(key)) === JSON.stringify(value)) return;
        values.set(key, value);
        writer?.markChanged();
      },
      flushSync: () => {
        try {
          writer?.flushSync();
        } catch (error) {
          throw toFileSystemError(`cannot write ${path}`, error);
        }
      },
    };
  }

  /** Flushes pending writes and releases the lock. */
  async close(): Promise<void> {
    for (const writer of this.#writers) await writer.waitForWrites();
    await this.#unlock?.();
  }
}

/** Thrown when another process holds the lock on the state directory. */
export class StateDirLockedError extends OperatorError {}

/** Maximum number of lock attempts. Each concurrent contender can make one attempt fail. */
const maxLockAttempts = 100;

/** Gives each lock in this process a unique temporary file name. */
let lockCounter = 0;

/**
 * Locks a directory for this process. A stale lock is taken over, even if its PID has been reused.
 *
 * The `lock-N` file with the highest N identifies the owner. A process acquires the lock by
 * creating the next file and only then removes the older ones, so it never removes a lock that is
 * newer than its own.
 *
 * Returns a function that releases the lock. Throws {@link StateDirLockedError} if a running
 * process holds it.
 */
async function lockDirectory(directory: string): Promise<() => Promise<void>> {
  lockCounter += 1;
  // Write the contents first and hard-link the file into place, because an empty lock file would
  // look released.
  const tempPath = join(directory, `.lock-${process.pid}-${lockCounter}`);
  const started = (await readProcessIdentity(process.pid)) ?? "";
  await writeFile(tempPath, JSON.stringify({ pid: process.pid, started }), { mode: 0o600 });
  try {
    for (let attempt = 0; attempt < maxLockAttempts; attempt += 1) {
      const number = await nextLockNumber(directory);
      const path = join(directory, `lock-${number}`);
      const isLinked = await link(tempPath, path).then(() => true, ignoreErrorCode("EEXIST"));
      if (!isLinked) continue;
      const lockNumbers = await listLockNumbers(directory);
      if (Math.max(...lockNumbers) > number) {
        await rm(path, { force: true });
        continue;
      }
      for (const older of lockNumbers.filter((candidate) => candidate < number)) {
        await rm(join(directory, `lock-${older}`), { force: true });
      }
      return async () => {
        // Release the lock by emptying the file instead of deleting it, so that its number is never
        // reused.
        await writeFile(tempPath, "{}", { mode: 0o600 });
        await rename(tempPath, path);
      };
    }
  } finally {
    await rm(tempPath, { force: true });
  }
  throw new OperatorError(
    `cannot lock ${directory}: the lock was repeatedly acquired by other processes`,
  );
}

/**
 * Returns the next lock number. Throws StateDirLockedError if the owner of the newest lock is still
 * running.
 */
async function nextLockNumber(directory: string): Promise<number> {
  const newest = Math.max(0, ...(await listLockNumbers(directory)));
  const bytes = await readFileIfExists(nodeFileSystem, join(directory, `lock-${newest}`));
  const { pid, started } = tryParseJsonObject(bytes?.toString("utf8") ?? "") ?? {};
  if (!isNonNegativeInteger(pid) || pid === 0 || !(await isOwnerRunning(pid, started)))
    return newest + 1;
  const message = `${directory} is in use by process ${pid}; use a separate state_dir for each process`;
  throw new StateDirLockedError(message);
}

async function listLockNumbers(directory: string): Promise<number[]> {
  const names = await readdir(directory);
  return names.filter((name) => /^lock-\d{1,15}$/.test(name)).map((name) => Number(name.slice(5)));
}

/**
 * Returns true if the lock owner is still running. `started` guards against PID reuse, and is empty
 * on systems that do not report start times.
 */
async function isOwnerRunning(pid: number, started: unknown): Promise<boolean> {
  const start = await readProcessIdentity(pid);
  if (start !== undefined) return start === started;
  return started === "" && isPidRunning(pid);
}
