/** Parses a boolean like Go's flag package. Returns undefined if `text` is not a boolean. */
export function parseGoBoolean(text: string): boolean | undefined {
  if (/^(1|t|T|true|TRUE|True)$/.test(text)) return true;
  if (/^(0|f|F|false|FALSE|False)$/.test(text)) return false;
  return undefined;
}

/** The reason an integer failed to parse, worded as in Go's flag package. */
export type IntegerParseFailure = "parse error" | "value out of range";

/**
 * Parses an integer like Go's flag package: decimal, or hexadecimal, octal or binary with the usual
 * prefix.
 */
export function parseGoInteger(text: string): number | IntegerParseFailure {
  const [, sign = "", digits = ""] = /^([+-]?)(.*)$/s.exec(text) ?? [];
  const octal = /^0[0-7]+$/.test(digits) ? `0o${digits.slice(1)}` : digits;
  const wellFormed = /^(\d+|0x[\da-f]+|0o[0-7]+|0b[01]+)$/i.test(octal);
  if (!wellFormed || /^0\d/.test(octal)) return "parse error";
  const value = Number(octal) * (sign === "-" ? -1 : 1);
  return Number.isSafeInteger(value) ? value : "value out of range";
}
