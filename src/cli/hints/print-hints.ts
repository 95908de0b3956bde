/**
 * A hint is a guess at what the user meant. It appears only if stderr is a terminal, because a script
 * may parse stderr together with stdout, and may have a reason for what looks like a mistake.
 */
import type { Terminal } from "../command.ts";

/** Whether hints appear. A caller can skip the work of finding them if they do not. */
export function showsHints({ stderrColumns }: Terminal): boolean {
  return stderrColumns !== undefined;
}

/** Prints each hint on its own line, if hints appear. */
export function printHints(terminal: Terminal, hints: readonly string[]): void {
  if (!showsHints(terminal)) return;
  for (const hint of hints) terminal.err(`${hint}\n`);
}
