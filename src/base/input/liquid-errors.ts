// LiquidJS reports the details of an error only in its message. This module interprets those
// messages, so that a change in LiquidJS's wording has to be handled in one place only.

/** Removes the file, line and column that LiquidJS appends to an error message. */
export function stripLiquidPosition(message: string): string {
  return message.replace(/, (file:.*, )?line:.*$/s, "");
}

/**
 * Returns the variable that an `undefined variable` error names. The position must already have
 * been removed from `message`.
 */
export function parseUndefinedLiquidVariable(message: string): string | undefined {
  return /undefined variable: (.*)$/.exec(message)?.[1];
}
