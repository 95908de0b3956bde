// Formats and classifies the exit status of a supervised application. Agents of different releases
// exchange it as a string (`ApplicationState.lastEnd`), so the format must not change.

/** Formats an exit status as Go and Serf do. */
export function formatExitStatus(status: number): string {
  return `exit status ${status}`;
}

/**
 * Classifies the description of an application's exit by its signal name, or by the status 128 + N
 * that a shell reports for signal N.
 */
export function classifyExit(exitDescription: string): "killed" | "crashed" | "other" {
  if (/SIGKILL|status 137/.test(exitDescription)) return "killed";
  return /SIGSEGV|SIGABRT|SIGBUS|status 13[49]/.test(exitDescription) ? "crashed" : "other";
}
