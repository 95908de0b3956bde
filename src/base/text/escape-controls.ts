/** Matches characters that would break a line or that a terminal would interpret. */
export const controlCharacters = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;
const controlsAndSpaces = /[\p{Cc}\p{Z}\p{Bidi_Control}]/gu;

const shortEscapes: Readonly<Record<string, string>> = { "\t": "\\t", "\n": "\\n", "\r": "\\r" };

/** Escapes control characters so that `text` prints on a single line. */
export function escapeControlCharacters(text: string): string {
  return text.replace(controlCharacters, escapeCharacter);
}

/**
 * Escapes control characters and whitespace so that `text` prints as a single field. Otherwise a
 * name that contains spaces could spoof the following columns.
 */
export function escapeControlsAndWhitespace(text: string): string {
  return text.replace(controlsAndSpaces, escapeCharacter);
}

function escapeCharacter(character: string): string {
  const code = character.charCodeAt(0);
  const hex = code.toString(16);
  return (
    shortEscapes[character] ??
    (code < 0x80 ? `\\x${hex.padStart(2, "0")}` : `\\u${hex.padStart(4, "0")}`)
  );
}
