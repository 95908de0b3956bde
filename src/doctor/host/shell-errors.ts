// Shells report errors as free-form text. This module interprets the messages that the doctor acts
// on, so that a difference in a shell's wording has to be handled in one place only.

/** Returns true if the message looks like a syntax error. */
export function isShellSyntaxError(message: string): boolean {
  return /syntax|unexpected/i.test(message);
}

/** Parses the line number in `NAME: 3: Syntax error` (dash) or `NAME: line 3: syntax error` (ash). */
export function parseShellErrorLine(message: string): number | undefined {
  const [, line] = /: (?:line )?(\d+): syntax error/i.exec(message) ?? [];
  return line === undefined ? undefined : Number(line);
}

/** Returns the command or file that the message reports as not found. */
export function parseMissingPath(message: string): string | undefined {
  return /([\w./-]+): (?:not found|command not found|No such file or directory)/.exec(message)?.[1];
}

/** Returns the file in a `Permission denied` message. */
export function parseDeniedPath(message: string): string | undefined {
  return /([\w./-]+): Permission denied/.exec(message)?.[1];
}
