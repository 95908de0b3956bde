import { closeSync, openSync, readSync } from "node:fs";
import { trySyscall } from "../paths.ts";
import { isInMask, readProcFileSync } from "./processes.ts";

const signalSetBytes = 8;

/**
 * Whether the process is waiting for `signal` in sigwait(3), as tini does. Linux unblocks the awaited
 * signals meanwhile, so they are in none of its masks. If the set cannot be read, any signal counts.
 *
 * The wait is invisible for another user's process, and between a wake-up and the next time slice.
 */
export function waitsForSignal(pid: number, signal: NodeJS.Signals): boolean {
  if (!readProcFileSync(pid, "wchan")?.includes("sigtimedwait")) return false;
  const awaited = readAwaitedSignals(pid);
  return awaited === undefined || isInMask(awaited, signal);
}

/**
 * Reads the set that the system call's first argument points to (see proc_pid_syscall(5)). Without it,
 * a server that waits only for SIGTERM would be sent a SIGHUP that kills it.
 */
function readAwaitedSignals(pid: number): bigint | undefined {
  const [, address] = /^\d+ (0x[\da-f]+) /.exec(readProcFileSync(pid, "syscall") ?? "") ?? [];
  if (address === undefined) return undefined;
  const fd = trySyscall(() => openSync(`/proc/${pid}/mem`, "r"));
  if (fd === undefined) return undefined;
  const set = Buffer.alloc(signalSetBytes);
  const length = trySyscall(() => readSync(fd, set, { position: BigInt(address) }));
  closeSync(fd);
  return length === signalSetBytes ? set.readBigUInt64LE() : undefined;
}
