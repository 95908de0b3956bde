// Decides which of the application's processes get the stop signal, and judges whether it has reached
// those that needed it.
import type { Millis } from "../base/units.js";
import { catchesSignal } from "../system/processes/process-group.js";
import {
  listChildProcessesSync,
  type ProcessEntry,
  readProcessEntrySync,
} from "../system/processes/processes.js";

/** The application's main process just before it gets the stop signal. */
export interface MainProcess {
  readonly name: string | undefined;
  /** Node.js and Go always count as having one, because their runtimes catch the signal to exit. */
  readonly hasHandler: boolean;
  readonly children: readonly Pick<ProcessEntry, "id" | "name">[];
}

/** A stop signal that went only to the main process, and has killed it. */
export interface FatalStop {
  readonly signal: NodeJS.Signals;
  readonly main: MainProcess;
  /** How long the main process has survived the signal. */
  readonly elapsed: Millis;
  /** The processes of its group that have outlived it. */
  readonly remaining: readonly Pick<ProcessEntry, "id" | "pid" | "ppid">[];
}

/** A main process that dies sooner than this has not waited for its workers. */
const minWorkerStopTime: Millis = 100;

export function inspectMainProcess(pid: number, signal: NodeJS.Signals): MainProcess {
  // Every shell catches SIGINT without passing it on, so that handler alone proves nothing.
  const isShellDefault = signal === "SIGINT" && !catchesSignal(pid, "SIGTERM");
  return {
    name: readProcessEntrySync(pid)?.name,
    hasHandler: catchesSignal(pid, signal) && !isShellDefault,
    children: listChildProcessesSync(pid) ?? [],
  };
}

/**
 * Whether the death of the main process has cost its children their orderly stop.
 *
 * That is not so for a single server below a wrapper such as `npm start`, which gets SIGTERM as the
 * remainder of the group. Nor is it so for Puma, which stops its workers and then raises the signal again.
 */
export function isServerBypassed(stop: FatalStop): boolean {
  return isRemainderSignalledWrongly(stop) || hasAbandonedChildren(stop);
}

/** The remainder gets SIGTERM. That may be the wrong signal, or reach workers behind their primary's back. */
function isRemainderSignalledWrongly({ remaining, signal }: FatalStop): boolean {
  if (signal !== "SIGTERM") return remaining.length > 0;
  const pids = new Set(remaining.map(({ pid }) => pid));
  return remaining.some(({ ppid }) => pids.has(ppid));
}

/**
 * Workers, which run the same program as their primary, may exit as soon as they lose it, as those of
 * `node:cluster` do. They count even if they remain, because that exit races with the remainder's SIGTERM.
 */
function hasAbandonedChildren({ elapsed, main, remaining }: FatalStop): boolean {
  return main.children.some((child) => {
    const hasExited = !remaining.some(({ id }) => id === child.id);
    if (hasExited && !main.hasHandler) return true;
    const wasAwaited = hasExited && elapsed >= minWorkerStopTime;
    return child.name === main.name && !wasAwaited;
  });
}
