// Server options are handled as the operator wrote them, with their quotes and variables.

const word = /(?:\\.|'[^']*'?|"(?:\\.|[^"])*"?|\S)+/gs;

/**
 * Matches a line up to its comment. Any unescaped, unquoted `#` starts a comment, even inside a
 * token.
 */
const beforeComment = /^(?:\\.|'[^']*'?|"(?:\\.|[^"])*"?|[^#])*/s;

/** The options that gossipd sets according to the member's state. */
export const stateFlags: readonly string[] = ["disabled", "enabled"];

export function stripComment(line: string): string {
  return beforeComment.exec(line)?.[0] ?? line;
}

/** Splits text without a comment into words, leaving quotes and escapes as they are. */
export function splitWords(text: string): string[] {
  return text.match(word) ?? [];
}

/** Returns the value of the last occurrence of an option that takes a value. */
export function getOptionValue(options: string, keyword: string): string | undefined {
  const words = splitWords(options);
  const index = words.lastIndexOf(keyword);
  return index < 0 ? undefined : words[index + 1];
}

export function parseWeightOption(options: string): number | undefined {
  const weight = Number(getOptionValue(options, "weight"));
  return Number.isInteger(weight) ? weight : undefined;
}

/** Returns true if an option is enabled. The last of `KEYWORD` and `no-KEYWORD` wins. */
export function isOptionEnabled(
  words: readonly string[],
  keyword: string,
  opposite = `no-${keyword}`,
): boolean {
  return words.lastIndexOf(keyword) > words.lastIndexOf(opposite);
}

/** Removes the options `withValue`, together with their values, and the options `flags`. */
export function removeOptions(
  options: string,
  withValue: readonly string[],
  flags: readonly string[] = [],
): string {
  const kept: string[] = [];
  const words = splitWords(options).values();
  for (const current of words) {
    if (withValue.includes(current)) words.next();
    else if (!flags.includes(current)) kept.push(current);
  }
  return kept.join(" ");
}

export function joinOptions(...options: readonly string[]): string {
  return options.filter((text) => text !== "").join(" ");
}
