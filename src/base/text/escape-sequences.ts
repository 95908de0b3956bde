// biome-ignore-all lint/suspicious/noControlCharactersInRegex: the sequences start with ESC

/**
 * Matches the escape sequences of ECMA-48: control sequences such as colours, operating system commands
 * such as hyperlinks, and short ones such as the `ESC ( B` of `tput sgr0`.
 */
const escapeSequences = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[ -/]*[0-~])/g;

/** Removes what a program has written for a terminal. The status page cannot use `node:util` for this. */
export function stripEscapeSequences(text: string): string {
  return text.replace(escapeSequences, "");
}
