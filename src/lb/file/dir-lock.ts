import { link, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { OperatorError } from "../../base/errors.js";
import { isCount, parseObject } from "../../base/json-object.js";
import { entryOf } from "../../system/processes.js";
import { codeOf, ignoreCode, ignoreMissing } from "./disk.js";

/** The state folder is another process's. */
export class StateInUseError extends OperatorError {
  /** undefined if that is not known. */
  readonly pid: number | undefined;

  constructor(message: string, pid: number | undefined) {
    super(message);
    this.pid = pid;
  }
}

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
export async function lockFolder(folder: string): Promise<() => Promise<void>> {
  drafts += 1;
  // It gets its name with its content: an empty lock would look free.
  const draft = join(folder, `.lock-${process.pid}-${drafts}`);
  const started = (await startOf(process.pid)) ?? "";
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
  throw new StateInUseError(fault, pid);
}

async function numbersIn(folder: string): Promise<number[]> {
  const names = await readdir(folder);
  return names.filter((name) => /^lock-\d{1,15}$/.test(name)).map((name) => Number(name.slice(5)));
}

/** `started` tells it apart from a later process with its number; empty where the system does not say. */
async function runs(pid: number, started: unknown): Promise<boolean> {
  const start = await startOf(pid);
  if (start !== undefined) return start === started;
  try {
    return process.kill(pid, 0) && started === "";
  } catch (error) {
    return codeOf(error) === "EPERM" && started === "";
  }
}

/** When a process began: of which boot, and how long after it. undefined if it is gone, or the system does not tell. */
async function startOf(pid: number): Promise<string | undefined> {
  const entry = await entryOf(pid);
  const boot = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => "");
  return entry && `${boot.trim()} ${entry.ticks}`;
}
