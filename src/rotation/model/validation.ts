import { formatIp, parseIp } from "../../base/cluster/address.ts";
import { createRangeMatcher } from "../../base/cluster/ip-ranges.ts";
import { getErrorMessage } from "../../base/errors.ts";

/** Either a validated value or a one-line validation error. */
export type ValidationResult<T> =
  | { readonly error: undefined; readonly value: T }
  | { readonly error: string; readonly value?: undefined };

export type Validator<T> = (text: string) => ValidationResult<T>;

/**
 * Matches node names that are safe in a config comment, a runtime API command and a path. It
 * excludes `;`, newlines and `\`, which are special there, and `/`, which separates backend and
 * server.
 */
const nodeNamePattern = /^[A-Za-z0-9_][A-Za-z0-9._:-]{0,127}$/;

/**
 * Matches the strings that JavaScript prints for a missing value. They are rejected in names and
 * tags, because they would make the output check of a correct template fail (see blocks/template.ts).
 */
export const stringifiedJsValuePattern = /\bundefined\b|\[object \w+\]|\bNaN\b/;

export function validateNodeName(text: string): ValidationResult<string> {
  if (nodeNamePattern.test(text)) {
    if (stringifiedJsValuePattern.test(text))
      return { error: `name ${quoteUntrusted(text)} looks like an unset variable` };
    return { error: undefined, value: text };
  }
  return {
    error: `name ${quoteUntrusted(text)} must be 1 to 128 letters, digits, ".", "_", ":" or "-"`,
  };
}

/**
 * Matches multicast and broadcast addresses, netmasks, and the unspecified address, which connects to
 * the local host or, in HAProxy, to the client's original destination. Some clouds give the rest of
 * 240.0.0.0/4 to containers.
 */
const isNotAHost = createRangeMatcher("0.0.0.0 224.0.0.0/4 255.0.0.0/8 :: ff00::/8");

/** Validates a unicast IP address and returns its canonical form, without brackets. */
export function validateIp(text: string): ValidationResult<string> {
  const ip = text.length > 64 ? undefined : parseIp(text);
  if (ip === undefined) return { error: `${quoteUntrusted(text)} is not an IP address` };
  const value = formatIp(ip);
  if (isNotAHost(ip)) return { error: `${value} is not a unicast host address` };
  return { error: undefined, value };
}

/** Parses a decimal port number from 1 to 65535. */
export function validatePort(text: string): ValidationResult<number> {
  return validateInteger(text, "port", 1, 65_535);
}

/** Parses a decimal weight from 0 to 256. */
export function validateWeight(text: string): ValidationResult<number> {
  return validateInteger(text, "weight", 0, 256);
}

function validateInteger(
  text: string,
  label: string,
  min: number,
  max: number,
): ValidationResult<number> {
  const value = /^(0|[1-9]\d{0,5})$/.test(text) ? Number(text) : Number.NaN;
  if (value >= min && value <= max) return { error: undefined, value };
  return { error: `${label} ${quoteUntrusted(text)} must be a number from ${min} to ${max}` };
}

/**
 * Matches non-printable characters, whitespace, and the metacharacters of proxy configs and
 * templates.
 */
const unsafeCharacter = /[\p{C}\p{Z}"'`#;\\{}$]/u;

/** Maximum length of a tag value that a template may render. */
const maxTagLength = 256;

/**
 * Validates a tag value for use in templates. It must be a single printable token, so that it
 * cannot inject configuration.
 */
export function validateTagValue(text: string): ValidationResult<string> {
  if (text.length > maxTagLength) {
    return { error: `value ${quoteUntrusted(text)} is longer than ${maxTagLength} characters` };
  }
  if (stringifiedJsValuePattern.test(text))
    return { error: `value ${quoteUntrusted(text)} looks like an unset variable` };
  const [unsafe] = unsafeCharacter.exec(text) ?? [];
  if (unsafe === undefined) return { error: undefined, value: text };
  return { error: `value ${quoteUntrusted(text)} must not contain ${quoteUntrusted(unsafe)}` };
}

/** Tag names that a template can reference. */
const tagNamePattern = /^[A-Za-z_][A-Za-z0-9_.-]{0,63}$/;

/** Returns only the tags that are safe to render. Other tags never reach a config file. */
export function filterSafeMemberTags(
  tags: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  return new Map(
    [...tags].filter(
      ([name, value]) => tagNamePattern.test(name) && validateTagValue(value).error === undefined,
    ),
  );
}

/** Returns an error's message as one truncated line, because it may contain long program output. */
export function formatErrorLine(error: unknown): string {
  const line = getErrorMessage(error)
    .replace(/\s*\n\s*/g, "; ")
    .trim();
  return line.length > 1_000 ? `${line.slice(0, 1_000)}...` : line;
}

/**
 * Matches non-printable characters. Persian, Indic scripts and emoji need a zero-width joiner or
 * non-joiner after their characters. Anywhere else it is a mistake that an error should make visible.
 */
const unprintableCharacters =
  /(?!(?<=[^\p{ASCII}\p{C}\p{Z}])\p{Join_Control})[\p{C}\p{Zl}\p{Zp}]/gu;

/**
 * Sanitises arbitrary text for logs and errors: one printable line, truncated to `limit`
 * characters.
 */
export function sanitizeLine(text: string, limit = 200): string {
  // Slice first, so that the cost does not depend on the size of untrusted input.
  const start = text.slice(0, 4 * limit).trim();
  const line = start.replace(/[\r\n\t ]+/g, " ").replace(unprintableCharacters, "?");
  const truncated = [...line].slice(0, limit).join("");
  return truncated.length < line.length || text.length > 4 * limit ? `${truncated}...` : truncated;
}

/** Sanitises and quotes untrusted text for use in a message. */
export function quoteUntrusted(text: string): string {
  return JSON.stringify(sanitizeLine(text, 40));
}
