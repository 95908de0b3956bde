/*
 * Recognizes values that are accepted but probably do not mean what the operator intended. They
 * cause warnings instead of errors, because a configuration that starts Serf must also start gossipd,
 * with the same meaning.
 */

/**
 * A pattern and the mistake that it indicates. The description follows the value in a warning, so
 * it starts with a verb and ends with the fix.
 */
export type MistakeRule = readonly [pattern: RegExp, description: string];

/** Returns the description of the first rule that matches `text`. */
export function findMistake(rules: readonly MistakeRule[], text: string): string | undefined {
  return rules.find(([pattern]) => pattern.test(text))?.[1];
}

/** Characters that are hard to see. These rules also apply to secrets, which may hold any text. */
export const invisibleCharacterRules: readonly MistakeRule[] = [
  [/^\s|\s$/, "starts or ends with whitespace or a line break; remove it"],
  [/[\p{Cc}\p{Cf}\u00a0]/u, "contains a control character or an invisible character; remove it"],
];

/** Syntax that a shell, a template engine or a word processor has left in a value. */
export const textRules: readonly MistakeRule[] = [
  ...invisibleCharacterRules,
  [
    /\$[{(]?[A-Za-z_]|\{\{/,
    "contains a variable, but variables are not expanded; use a literal value",
  ],
  [/\s#(\s|$)/, "contains a comment, which is treated as part of the value; remove the comment"],
  [/^[“”‘’„]|[“”]$/, "includes typographic quotes; remove them"],
  [/^["'][^"']*$|^[^"']*"$/, "includes an unmatched quote; remove it"],
];

export const pathRules: readonly MistakeRule[] = [
  ...textRules,
  [/^~(\/|$)/, 'starts with "~", which is not expanded; use an absolute path'],
  [
    /^(file|unix)[:@]/,
    "starts with a scheme, which is treated as part of the path; remove the scheme",
  ],
];

/** Maximum number of characters of a value that a warning shows. */
const maxQuotedLength = 80;

/**
 * Quotes a value for a warning. It hides the credentials of URLs, shortens the value and escapes
 * invisible characters.
 */
export function quoteValue(value: string): string {
  const text = hideUrlSecrets(value);
  const shown = text.length > maxQuotedLength ? `${text.slice(0, maxQuotedLength)}...` : text;
  return JSON.stringify(shown).replace(
    /[\p{Cf}\u00a0]/gu,
    (character) => `\\u${character.codePointAt(0)?.toString(16).padStart(4, "0")}`,
  );
}

/**
 * Redacts anything that may be the credentials, query or fragment of a URL. Unlike
 * `redactUrl`, this expects malformed input: several URLs, no scheme, or an unescaped password.
 */
export function hideUrlSecrets(text: string): string {
  const [colon, at] = [text.indexOf(":"), text.lastIndexOf("@")];
  if (colon < 0 || at < colon) return text.replace(/(\?|(?<=\S)#).+/s, "$1...");
  const start = text.slice(0, colon + (text.startsWith("://", colon) ? 3 : 1));
  // After a "?" or "#", the "@" may belong to the query, in which case the rest is secret too.
  const rest = /[?#]/.test(text.slice(0, at)) ? "" : hideUrlSecrets(text.slice(at));
  return `${start.replace(/[?#].*/s, "")}...${rest}`;
}

/** Redacts everything after the first whitespace, where a command's arguments start. */
export function hideArguments(text: string): string {
  return hideUrlSecrets(text).replace(/(\S\s).+/s, "$1...");
}
