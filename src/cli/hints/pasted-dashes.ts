import { quoteValue } from "../../base/input/input-mistakes.ts";

/**
 * The characters that word processors, web pages and PDF files substitute for a hyphen. Unicode's
 * Dash property includes the minus sign, but not the soft hyphen.
 */
const pastedDashes = /(?!-)[\p{Dash}\u00ad]/gu;

/** Returns the name in a flag or command, as it would be with ASCII hyphens. */
export function getTypedName(argument: string): string {
  return stripValue(argument).replace(pastedDashes, "-");
}

/** Whether `argument` would be a flag or `--` if it had been typed with ASCII hyphens. */
export function isPastedFlag(argument: string): boolean {
  const typed = getTypedName(argument);
  if (typed === stripValue(argument)) return false;
  // A dash that starts a sentence is not a flag.
  return /^--?$/.test(typed) ? !/\s/.test(argument) : /^--?[a-z][a-z0-9-]*$/.test(typed);
}

/**
 * Returns a hint if a flag or command name contains a typographic dash. A flag's value is not shown,
 * because it may be a secret.
 */
export function explainPastedDash(argument: string): readonly string[] {
  const name = stripValue(argument);
  const typed = getTypedName(argument);
  if (typed === name) return [];
  // Word processors replace two hyphens with one dash.
  const fix = typed === "-" ? "--" : typed;
  return [
    `Warning: ${quoteValue(name)} contains a typographic dash instead of a hyphen; retype it as ${quoteValue(fix)}.`,
  ];
}

/** A shell does not split words at a pasted no-break space, so the value can also follow whitespace. */
function stripValue(argument: string): string {
  return argument.trimStart().replace(/[=\s].*/s, "");
}
