import { constants } from "node:fs";
import { link, readdir, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError } from "../../base/errors.ts";
import { isNonNegativeInteger, tryParseJsonObject } from "../../base/json/json-object.ts";
import type { StructuredLogger } from "../../base/log.ts";
import {
  getErrnoCode,
  ignoreErrorCode,
  ignoreMissingFile,
  isUnwritableError,
} from "../../base/system-errors.ts";
import type { Instant, Millis } from "../../base/units.ts";
import { withWriteSlot } from "../../system/files/write-slots.ts";
import { canAccess } from "../../system/paths.ts";
import { isPidRunning } from "../../system/processes/process-group.ts";
import { readProcessIdentity } from "../../system/processes/processes.ts";
import { describeSystemError } from "../../system/system-errors.ts";
import type { StateStore } from "../model/state-store.ts";
import { computeShortHash } from "../model/text-hash.ts";
import {
  createPrivateDirectory,
  nodeFileSystem,
  readFileIfExists,
  toFileSystemError,
} from "./disk.ts";
import { readStateFile, StateFile } from "./state-file.ts";

/** Polling interval while another process holds the lock. */
const lockRetryInterval: Millis = 50;

export interface LockOptions {
  /** How long to wait for another process to release the lock. */
  readonly timeout?: Millis | undefined;
  /**
   * Whether to continue without the lock if the directory cannot be written. The state is then saved
   * once writes succeed. One-shot commands need the lock, because they can run concurrently.
   */
  readonly isOptional?: boolean;
}

/**
 * The directory that holds the load balancer's persistent state, locked by one process at a time.
 * All of the state can be rebuilt from cluster membership and the live proxies.
 */
export class StateDir {
  readonly path: string;
  /** Releases the lock. Undefined in read-only mode. */
  readonly #unlock: (() => Promise<void>) | undefined;
  readonly #log: StructuredLogger;
  readonly #files: StateFile[] = [];

  private constructor(path: string, log: StructuredLogger, unlock?: () => Promise<void>) {
    this.path = path;
    this.#unlock = unlock;
    this.#log = log;
  }

  /**
   * Creates the directory with mode 0700 and locks it. Throws OperatorError on I/O errors, or if
   * another process still holds the lock at the timeout.
   */
  static async open(
    path: string,
    log: StructuredLogger,
    { isOptional = false, timeout = 0 }: LockOptions = {},
  ): Promise<StateDir> {
    try {
      await createPrivateDirectory(nodeFileSystem, path);
      return new StateDir(path, log, await lockDirectory(path, performance.now() + timeout));
    } catch (error) {
      // In a writable directory, access is denied only to the lock file of another user.
      const isForeignLock = getErrnoCode(error) === "EACCES" && canAccess(path, constants.W_OK);
      if (isOptional && isUnwritableError(error) && !isForeignLock) {
        const fields = { path, reason: describeSystemError(error) };
        log.warn(fields, "cannot write to state directory; keeping the state in memory");
        return new StateDir(path, log, async () => {});
      }
      const prefix = `cannot use state directory ${path}`;
      throw toFileSystemError(prefix, error, '; set "state_dir" to a writable directory');
    }
  }

  /** Opens the directory without locking it. Nothing is written, or read if `path` is empty. */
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

  async openStore(name: string): Promise<StateStore> {
    const path = join(this.path, `${name}.json`);
    const values =
      this.path === "" ? new Map<string, unknown>() : await readStateFile(path, this.#log);
    if (this.#unlock === undefined)
      return {
        isVolatile: true,
        read: (key) => values.get(key),
        write: (key, value) => values.set(key, value),
      };
    const file = new StateFile(path, values, this.#log);
    this.#files.push(file);
    return file;
  }

  /** Flushes pending writes and releases the lock. */
  async close(): Promise<void> {
    for (const file of this.#files) await file.writing;
    await this.#unlock?.();
  }
}

/** Maximum number of lock attempts. Each concurrent contender can make one attempt fail. */
const maxLockAttempts = 100;

/**
 * The locks that this process failed to release, at most one per directory. They must not block its own
 * reload on a disk that has become read-only.
 */
const abandonedLocks = new Set<string>();

/** Gives each lock in this process a unique temporary file name. */
let lockCounter = 0;

/**
 * Locks a directory for this process. A stale lock is taken over, even if its PID has been reused.
 *
 * The `lock-N` file with the highest N identifies the owner. A process acquires the lock by
 * creating the next file and only then removes the older ones, so it never removes a lock that is
 * newer than its own.
 *
 * Returns a function that releases the lock. Throws OperatorError if a running process still holds
 * it at `deadline`.
 */
async function lockDirectory(directory: string, deadline: Instant): Promise<() => Promise<void>> {
  lockCounter += 1;
  // Write the contents first and hard-link the file into place, because an empty lock file would
  // look released.
  const tempPath = join(directory, `.lock-${process.pid}-${lockCounter}`);
  const started = (await readProcessIdentity(process.pid)) ?? "";
  try {
    for (let attempt = 0; attempt < maxLockAttempts; attempt += 1) {
      const number = await nextLockNumber(directory, deadline);
      const path = join(directory, `lock-${number}`);
      const isLinked = await withWriteSlot(path, async () => {
        await writeFile(tempPath, JSON.stringify({ pid: process.pid, started }), { mode: 0o600 });
        return await link(tempPath, path).then(() => true, ignoreErrorCode("EEXIST"));
      });
      if (!isLinked) continue;
      const lockNumbers = await listLockNumbers(directory);
      if (Math.max(...lockNumbers) > number) {
        await nodeFileSystem.rm(path, { force: true });
        continue;
      }
      for (const older of lockNumbers.filter((candidate) => candidate < number)) {
        await nodeFileSystem.rm(join(directory, `lock-${older}`), { force: true });
        abandonedLocks.delete(join(directory, `lock-${older}`));
      }
      // Release the lock by emptying the file instead of deleting it, so that its number is never
      // reused. Truncation also works on a full disk.
      abandonedLocks.delete(path);
      return async () => {
        abandonedLocks.add(path);
        await withWriteSlot(path, () => truncate(path)).catch(ignoreMissingFile);
        abandonedLocks.delete(path);
      };
    }
  } finally {
    await nodeFileSystem.rm(tempPath, { force: true });
  }
  throw new OperatorError(
    `cannot lock ${directory}: the lock was repeatedly acquired by other processes`,
  );
}

/** Waits until the owner of the newest lock has released it or exited, and returns the next number. */
async function nextLockNumber(directory: string, deadline: Instant): Promise<number> {
  for (;;) {
    const newest = Math.max(0, ...(await listLockNumbers(directory)));
    const path = join(directory, `lock-${newest}`);
    if (abandonedLocks.has(path)) return newest + 1;
    const bytes = await readFileIfExists(nodeFileSystem, path);
    const { pid, started } = tryParseJsonObject(bytes?.toString("utf8") ?? "") ?? {};
    if (!isNonNegativeInteger(pid) || pid === 0 || !(await isOwnerRunning(pid, started)))
      return newest + 1;
    const message = `${directory} is in use by process ${pid}; use a separate state_dir for each process`;
    if (performance.now() >= deadline) throw new OperatorError(message);
    await sleep(lockRetryInterval);
  }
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
