/**
 * Ends a process that writes in the background. An `exit` listener could not flush its files in
 * order, because only the event loop learns the result of the write in flight.
 */
import { closeBackgroundWriters } from "./background-writer.js";

/** Returns true if it has reported the error, in which case Node.js does not. */
type CrashListener = (error: unknown) => boolean;

let crashListener: CrashListener | undefined;
let isExiting = false;

/** Like `process.exit`, but flushes the background writers first. Only the first exit counts. */
export function exitAfterFlush(code?: number): void {
  flushAndEnd(() => process.exit(code ?? process.exitCode));
}

/** Makes an uncaught exception flush the background writers before it ends the process. */
export function flushOnCrash(): void {
  process.on("uncaughtException", handleCrash);
}

/** Sets the listener that is called for an uncaught exception, while it can still write to the log. */
export function setCrashListener(listener: CrashListener): void {
  crashListener = listener;
}

function handleCrash(error: unknown): void {
  if (isExiting) return;
  if (crashListener?.(error)) exitAfterFlush(1);
  else flushAndEnd(() => rethrow(error));
}

function flushAndEnd(end: () => void): void {
  if (isExiting) return;
  isExiting = true;
  void closeBackgroundWriters().then(end);
}

/** Lets Node.js print its usual report and exit, even if a preloaded module has its own listener. */
function rethrow(error: unknown): void {
  process.removeAllListeners("uncaughtException");
  process.nextTick(() => {
    throw error;
  });
}
