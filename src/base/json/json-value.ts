import { OperatorError } from "../errors.js";
import { findExcessiveNesting, maxJsonDepth } from "./json-structure.js";

/** The first syntax error in a JSON document. */
interface JsonSyntaxError {
  readonly index: number;
  /** Description of the token that was expected at `index`. */
  readonly expected: string;
}

/** The location of data that follows the first JSON value. */
interface TrailingData {
  /** The index just past the value. */
  readonly valueEnd: number;
  /** The index of the first character after the value that is not whitespace. */
  readonly start: number;
}

/** The token that the scanner expects next. The "or end" states also accept a closing bracket. */
type ExpectedToken = "value" | "item or end" | "key" | "key or end" | "colon" | "comma or end";

const whitespace = /[ \t\r\n]*/y;
// biome-ignore lint/suspicious/noControlCharactersInRegex: JSON strings must not contain control characters
const unescapedChars = /[^"\\\u0000-\u001f]*/y;
const escapeSequence = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
const literal = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)(?![\w.+-])/y;

/**
 * Parses the first JSON value in `text` and ignores anything after it, as Serf does. Code that
 * reads an operator's file must report the ignored data with `warnAboutIgnoredJson`.
 *
 * Throws {@link OperatorError} if the text is blank, is in another format, is truncated, is nested
 * too deeply or has a syntax error. The message gives the position but never quotes the input.
 */
export function parseFirstJsonValue(text: string): unknown {
  const start = text.search(/[^ \t\r\n]/);
  if (start < 0) throw new OperatorError("file is empty (expected JSON)");
  const format = detectOtherFormat(text);
  if (format !== undefined) {
    throw new OperatorError(`file appears to be ${format}, but only JSON is supported`);
  }
  const end = findValueEnd(text, start);
  if (end === undefined) {
    throw new OperatorError("unexpected end of file; check for a missing closing bracket or quote");
  }
  const tooDeep = findExcessiveNesting(text.slice(0, end));
  if (tooDeep !== undefined) {
    const position = formatLineAndColumn(text, tooDeep);
    throw new OperatorError(`JSON is nested more than ${maxJsonDepth} levels deep at ${position}`);
  }
  try {
    return JSON.parse(text.slice(start, end));
  } catch {
    throw new OperatorError(describeSyntaxError(text, start));
  }
}

/**
 * Locates any data that follows the first JSON value. Returns undefined if only whitespace follows,
 * or if the value is invalid.
 */
export function findTrailingData(text: string): TrailingData | undefined {
  const valueStart = text.search(/[^ \t\r\n]/);
  const valueEnd = valueStart < 0 ? undefined : findValueEnd(text, valueStart);
  if (valueEnd === undefined) return undefined;
  const offset = text.slice(valueEnd).search(/\S/);
  if (offset < 0 || findJsonSyntaxError(text, valueStart) !== undefined) return undefined;
  return { valueEnd, start: valueEnd + offset };
}

/** Formats an index into `text` as `line 2, column 5`. Lines and columns are 1-based. */
export function formatLineAndColumn(text: string, index: number): string {
  const lines = text.slice(0, index).split("\n");
  return `line ${lines.length}, column ${(lines.at(-1) ?? "").length + 1}`;
}

/**
 * Detects whether `text` is in a configuration format other than JSON, and returns the format's
 * name. It examines the first line that is not blank, a comment or a section header.
 */
function detectOtherFormat(text: string): string | undefined {
  const firstLine = text.split("\n").find((line) => !/^(#|\[[a-z][\w.-]*]$|$)/i.test(line.trim()));
  const line = firstLine?.trim().slice(0, 200) ?? "";
  if (/^(---|%YAML|- |[\w.-]+:(\s|$))/.test(line)) return "YAML";
  return /^[\w.-]+\s*(= |\{$)/.test(line) ? "TOML or HCL" : undefined;
}

function describeSyntaxError(text: string, start: number): string {
  const error = findJsonSyntaxError(text, start);
  if (error === undefined) return "invalid JSON";
  const position = formatLineAndColumn(text, error.index);
  return `invalid JSON at ${position}: expected ${error.expected}${syntaxHint(text, error.index)}`;
}

/** Returns a hint for the common mistakes of comments and trailing commas, or an empty string. */
function syntaxHint(text: string, index: number): string {
  if (/^(#|\/[/*])/.test(text.slice(index, index + 2))) return "; comments are not allowed in JSON";
  const isTrailingComma = /^[}\]]/.test(text.slice(index)) && /,\s*$/.test(text.slice(0, index));
  return isTrailingComma ? "; trailing commas are not allowed" : "";
}

/**
 * Returns the index just past the value that begins at `start`, or undefined if a bracket or quote
 * is never closed.
 */
function findValueEnd(text: string, start: number): number | undefined {
  if (!'"{}[]'.includes(text.charAt(start))) return findLiteralEnd(text, start + 1);
  let depth = 0;
  let inString = false;
  for (let index = start; index < text.length; index += 1) {
    const character = text[index];
    if (character === '"') inString = !inString;
    else if (inString && character === "\\") index += 1;
    if (inString) continue;
    if (character === "{" || character === "[") depth += 1;
    if (character === "}" || character === "]") depth -= 1;
    if (depth <= 0) return index + 1;
  }
  return undefined;
}

/**
 * Returns the index just past a number, `true`, `false` or `null`, which end at whitespace or
 * punctuation.
 */
function findLiteralEnd(text: string, from: number): number {
  let index = from;
  while (index < text.length && !/[\s,:"{}[\]]/.test(text[index] as string)) index += 1;
  return index;
}

/**
 * Locates the first syntax error in the JSON value that begins at `start`. Returns undefined if the
 * value is valid.
 *
 * We cannot use the messages of `JSON.parse`: they quote the surrounding input, which may contain a
 * key or token, and some of them omit the position.
 */
export function findJsonSyntaxError(text: string, start: number): JsonSyntaxError | undefined {
  /** Stack of the closing brackets of the open arrays and objects. */
  const open: string[] = [];
  let next: ExpectedToken = "value";
  let index = start;
  const skip = (pattern: RegExp): boolean => {
    pattern.lastIndex = index;
    const matched = pattern.test(text);
    if (matched) index = pattern.lastIndex;
    return matched;
  };
  /**
   * Skips a string in a loop, because a single regex would need stack space proportional to the
   * string's length.
   */
  const skipString = (): boolean => {
    const start = index;
    if (text[index] !== '"') return false;
    index += 1;
    do skip(unescapedChars);
    while (skip(escapeSequence));
    if (text[index] === '"') index += 1;
    else index = start;
    return index > start;
  };
  for (;;) {
    skip(whitespace);
    const character = text[index];
    if (next.endsWith("end") && character !== undefined && character === open.at(-1)) {
      open.pop();
      index += 1;
      next = "comma or end";
    } else if (next === "value" || next === "item or end") {
      if (character === "{" || character === "[") {
        open.push(character === "{" ? "}" : "]");
        index += 1;
        next = character === "{" ? "key or end" : "item or end";
        continue;
      }
      if (!skipString() && !skip(literal))
        return { index, expected: describeExpectedValue(character) };
      next = "comma or end";
    } else if (next === "key" || next === "key or end") {
      if (!skipString()) return { index, expected: "a key in double quotes" };
      next = "colon";
    } else if (next === "colon") {
      if (character !== ":") return { index, expected: "a colon" };
      index += 1;
      next = "value";
    } else {
      if (character !== ",") return { index, expected: `"," or "${open.at(-1)}"` };
      index += 1;
      next = open.at(-1) === "}" ? "key" : "value";
    }
    if (open.length === 0) return undefined;
  }
}

function describeExpectedValue(character: string | undefined): string {
  if (character !== '"') return "a value";
  return 'a single-line string with valid escapes (\\" \\\\ \\/ \\b \\f \\n \\r \\t \\uXXXX)';
}
