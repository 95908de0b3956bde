import { constants } from "node:os";
import { maskOf } from "./processes.js";

/** Signals all processes of a group; false if none is left that the agent may signal. */
export function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  return signalProcess(-group, signal);
}

/** Signals one process; false if it has ended, or the agent may not signal it. */
export function signalProcess(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch (error) {
    // ESRCH: all of it is gone. EPERM: it runs as another user, whose processes we cannot end.
    const { code } = error as NodeJS.ErrnoException;
    if (code !== "ESRCH" && code !== "EPERM") throw error;
    return false;
  }
}

/** Whether a process takes no notice of a signal, as far as the system tells. */
export function ignores(pid: number, signal: NodeJS.Signals): boolean {
  const ignored = maskOf(pid, "SigIgn") ?? 0n;
  return ((ignored >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n;
}

/** Environment variables; what is undefined is not set. */
export type Environment = Readonly<Record<string, string | undefined>>;
