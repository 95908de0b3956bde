import {
  listPids,
  type ProcessEntry,
  readProcessEntries,
} from "../../system/processes/processes.ts";

/**
 * Lists the processes repeatedly after a change, and reads those that predate the change only once.
 * If one of them turns into a proxy afterwards, it loads the new configuration and is no old worker.
 */
export class ProcessTable {
  /** By PID. Bounded by the number of running processes. */
  readonly #previous = new Map<number, ProcessEntry>();

  /** `previousPids` were in use before the change began. */
  async list(previousPids: ReadonlySet<number>): Promise<readonly ProcessEntry[]> {
    const pids = listPids();
    for (const { pid, ppid } of this.#previous.values()) {
      const isReparented = ppid !== 0 && !pids.has(ppid);
      if (isReparented || !pids.has(pid) || !previousPids.has(pid)) this.#previous.delete(pid);
    }
    const known = [...this.#previous.values()];
    const read = await readProcessEntries([...pids].filter((pid) => !this.#previous.has(pid)));
    for (const entry of read) if (previousPids.has(entry.pid)) this.#previous.set(entry.pid, entry);
    return [...known, ...read];
  }
}
