// `ApplicationState.lastEnd` is a string that agents of different releases exchange. Its exit status
// is formatted and parsed here only, and the format must not change.

/** Formats an exit status as Go and Serf do. */
export function formatExitStatus(status: number): string {
  return `exit status ${status}`;
}

/** Classifies `lastEnd` by its signal name, or by the status 128 + N that a shell reports for signal N. */
export function classifyExit(lastEnd: string): "killed" | "crashed" | "other" {
  if (/SIGKILL|status 137/.test(lastEnd)) return "killed";
  return /SIGSEGV|SIGABRT|SIGBUS|status 13[49]/.test(lastEnd) ? "crashed" : "other";
}
