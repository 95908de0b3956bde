// nginx reports errors as free-form log lines. This module interprets them, so that its callers do
// not depend on nginx's wording.

/** Removes the timestamp and the process and thread IDs from log lines, and keeps the level. */
export function stripNginxLogMetadata(output: string): string {
  return output.replace(/\d\S+ \S+ (\[\w+\]) \d+#\d+: /g, "$1 ");
}

/** Returns the messages at the `emerg` level, at which nginx reports a failed reload. */
export function listEmergencies(log: string): readonly string[] {
  return Array.from(log.matchAll(/\[emerg\] (?:\d+#\d+: )?(.*)/g), ([, message = ""]) => message);
}

/** Returns false for a bind failure, which nginx retries for a few seconds before it gives up. */
export function isFinalEmergency(message: string): boolean {
  return !/^bind\(\) to .* failed /.test(message);
}
