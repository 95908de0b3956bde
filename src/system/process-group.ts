import { constants } from "node:os";
import { readProcStatusBitmask } from "./processes.js";

/**
 * Signals every process in a process group. Returns false if none remains that the agent is
 * permitted to signal.
 */
export function signalGroup(pgid: number, signal: NodeJS.Signals | 0): boolean {
  return signalProcess(-pgid, signal);
}

/**
 * Signals one process. Returns false if it has exited or the agent is not permitted to signal it.
 */
export function signalProcess(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch (error) {
    // ESRCH means that the process has exited, EPERM that it belongs to another user.
    const { code } = error as NodeJS.ErrnoException;
    if (code !== "ESRCH" && code !== "EPERM") throw error;
    return false;
  }
}

/** Returns true if a process with this PID exists, even if it belongs to another user. */
export function isPidRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

/**
 * Whether the process ignores `signal`, according to its SigIgn mask. Returns false if the mask is
 * unavailable.
 */
export function ignoresSignal(pid: number, signal: NodeJS.Signals): boolean {
  const ignored = readProcStatusBitmask(pid, "SigIgn") ?? 0n;
  return ((ignored >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n;
}

/** Environment variables. An undefined value means that the variable is not set. */
export type Environment = Readonly<Record<string, string | undefined>>;
