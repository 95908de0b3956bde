// Formats and classifies the exit status of a supervised application. Agents report it as a string
// (`ApplicationStatus.lastEnd`), which `doctor` parses, so the format must not change.

/** Formats an exit status as Go and Serf do. */
export function formatExitStatus(status: number): string {
  return `exit status ${status}`;
}

/**
 * Classifies an exit description as `killed` (SIGKILL), `crashed` (such as SIGSEGV or SIGABRT) or
 * `other`. It recognizes signal names and the status 128 + N that a shell reports for signal N.
 */
export function classifyApplicationExit(exitDescription: string): "killed" | "crashed" | "other" {
  if (/SIGKILL|status 137/.test(exitDescription)) return "killed";
  return /SIGSEGV|SIGABRT|SIGBUS|status 13[49]/.test(exitDescription) ? "crashed" : "other";
}
