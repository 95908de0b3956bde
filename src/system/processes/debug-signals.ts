/**
 * Node.js opens its debugger on a SIGUSR1 that arrives before any code runs. `--disable-sigusr1`
 * cannot prevent that, because it blocks the signal for listeners too.
 */

/** Evaluated while NODE_OPTIONS still has the value that the launcher gave to this process. */
const isDebuggingRequested = /--(inspect|prof|cpu-prof)/.test(
  [...process.execArgv, process.env.NODE_OPTIONS].join(" "),
);

/** Ignores SIGPROF, and closes the debugger in the next turn of the event loop. */
export function neutralizeDebugSignals(): void {
  if (isDebuggingRequested) return;
  process.on("SIGPROF", () => {});
  // This is `close` of node:inspector, which takes several milliseconds and a megabyte to load.
  setImmediate(() => (process as { _debugEnd?: () => void })._debugEnd?.());
}

/** Whether a SIGUSR1 has opened the debugger. Must be called before the debugger is closed. */
export async function wasDebuggerOpenedBySignal(): Promise<boolean> {
  if (isDebuggingRequested || !process.features.inspector) return false;
  return (await import("node:inspector")).url() !== undefined;
}
