/**
 * Ends a process that writes in the background. An `exit` listener could not flush its files in
 * order, because only the event loop learns the result of the write in flight.
 */
import type { Millis } from "../../base/units.ts";
import { closeBackgroundWriters } from "./background-writer.ts";

/** Time after which an exit counts as delayed. A healthy disk takes less. */
const exitDelayThreshold: Millis = 250;

/** The command's part in an exit that skips its shutdown. */
interface ExitHooks {
  /** Called immediately, to stop whatever would produce further records. */
  halt?(): void;
  /** Called if a disk delays the exit. The process must not keep changing a proxy meanwhile. */
  shutDown(): void;
}

let hooks: ExitHooks | undefined;
let reportCrash: ((error: unknown) => void) | undefined;
let isExiting = false;

/** Like `process.exit`, but flushes the background writers first. Only the first call counts. */
export function exitAfterFlush(code?: number): void {
  if (isExiting) return;
  isExiting = true;
  void closeBackgroundWriters().then(() => process.exit(code ?? process.exitCode));
  setTimeout(() => hooks?.shutDown(), exitDelayThreshold);
  hooks?.halt?.();
}

export function setExitHooks(next: ExitHooks | undefined): void {
  hooks = next;
}

/** Makes an uncaught exception go to `report`, and then end the process with {@link exitAfterFlush}. */
export function setCrashReporter(report: (error: unknown) => void): void {
  if (reportCrash === undefined) process.on("uncaughtException", handleCrash);
  reportCrash = report;
}

function handleCrash(error: unknown): void {
  reportCrash?.(error);
  exitAfterFlush(1);
}
