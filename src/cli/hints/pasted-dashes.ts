import { quoteValue } from "../../base/input/input-mistakes.js";

/**
 * The characters that word processors, web pages and PDF files substitute for a hyphen. Unicode's
 * Dash property includes the minus sign, but not the soft hyphen.
 */
const pastedDashes = /(?!-)[\p{Dash}\u00ad]/gu;

/** Whether `argument` would be a flag or `--` if it had been typed with ASCII hyphens. */
export function isPastedFlag(argument: string): boolean {
  const name = stripValue(argument);
  const typed = name.replace(pastedDashes, "-");
  return typed !== name && /^--?([a-z][a-z0-9-]*)?$/.test(typed);
}

/**
 * Returns a warning line if a flag or command name contains a typographic dash, or else an empty
 * string. A flag's value is not shown, because it may be a secret.
 */
export function formatPastedDashWarning(argument: string): string {
  const name = stripValue(argument);
  const typed = name.replace(pastedDashes, "-");
  if (typed === name) return "";
  // Word processors replace two hyphens with one dash.
  const fix = typed === "-" ? "--" : typed;
  return `Warning: ${quoteValue(name)} contains a typographic dash instead of a hyphen; retype it as ${quoteValue(fix)}.\n`;
}

function stripValue(argument: string): string {
  return argument.replace(/=.*/s, "");
}
