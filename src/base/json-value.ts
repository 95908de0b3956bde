import { OperatorError } from "./errors.js";

/** The first thing in a text that is not JSON. */
interface JsonFault {
  readonly index: number;
  /** What may stand there. */
  readonly expected: string;
}

/** Where a text continues after its first JSON value. */
interface TrailingData {
  /** The index just past the value. */
  readonly valueEnd: number;
  /** The index of the first character after the value that is not whitespace. */
  readonly start: number;
}

/** What comes next; a list or an object may end where its first part would stand. */
type Next = "value" | "item or end" | "key" | "key or end" | "colon" | "comma or end";

const blanks = /[ \t\r\n]*/y;
// biome-ignore lint/suspicious/noControlCharactersInRegex: they may not stand in a string of JSON
const plain = /[^"\\\u0000-\u001f]*/y;
const escaped = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
const word = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)(?![\w.+-])/y;

/**
 * Parses the first JSON value of `text`; what follows it is ignored, as Serf does. Code that reads an
 * operator's file must report that with `warnOfTrailingData`.
 *
 * Throws {@link OperatorError}: `EOF` for blank text, `unexpected EOF` if the value does not end,
 * otherwise where it goes wrong, but nothing of what stands there.
 */
export function parseFirstJson(text: string): unknown {
  const start = text.search(/[^ \t\r\n]/);
  if (start < 0) throw new OperatorError("EOF");
  const end = endOfValue(text, start);
  if (end === undefined) throw new OperatorError("unexpected EOF");
  try {
    return JSON.parse(text.slice(start, end));
  } catch {
    throw new OperatorError(describeFault(text, start));
  }
}

/** Returns undefined if only whitespace follows the first JSON value, or if that value is invalid. */
export function findTrailingData(text: string): TrailingData | undefined {
  const valueStart = text.search(/[^ \t\r\n]/);
  const valueEnd = valueStart < 0 ? undefined : endOfValue(text, valueStart);
  if (valueEnd === undefined) return undefined;
  const offset = text.slice(valueEnd).search(/\S/);
  if (offset < 0 || findJsonFault(text, valueStart) !== undefined) return undefined;
  return { valueEnd, start: valueEnd + offset };
}

/** Formats an index into `text` as `line 2, column 5`. Both count from 1. */
export function describePosition(text: string, index: number): string {
  const lines = text.slice(0, index).split("\n");
  return `line ${lines.length}, column ${(lines.at(-1) ?? "").length + 1}`;
}

function describeFault(text: string, start: number): string {
  const fault = findJsonFault(text, start);
  if (fault === undefined) return "invalid JSON";
  const place = describePosition(text, fault.index);
  return `invalid JSON at ${place}: expected ${fault.expected}${hintAt(text, fault.index)}`;
}

/** What people write who know other languages, or editors that allow for more. */
function hintAt(text: string, index: number): string {
  if (/^(#|\/[/*])/.test(text.slice(index, index + 2))) return "; JSON has no comments";
  const isLast = /^[}\]]/.test(text.slice(index)) && /,\s*$/.test(text.slice(0, index));
  return isLast ? "; no comma stands behind the last one" : "";
}

/** Where the value that begins at `start` ends; undefined if a bracket or quote stays open. */
function endOfValue(text: string, start: number): number | undefined {
  if (!'"{}[]'.includes(text.charAt(start))) return endOfWord(text, start + 1);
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

/** Numbers, true, false and null end at a blank or at punctuation. */
function endOfWord(text: string, from: number): number {
  let index = from;
  while (index < text.length && !/[\s,:"{}[\]]/.test(text[index] as string)) index += 1;
  return index;
}

/**
 * Where the JSON value that begins at `start` goes wrong; undefined if it does not.
 *
 * The messages of `JSON.parse` quote what stands around a fault, which may be a key or a token; in
 * return some do not say where it is.
 */
export function findJsonFault(text: string, start: number): JsonFault | undefined {
  /** The closing bracket of each open list and object. */
  const open: string[] = [];
  let next: Next = "value";
  let index = start;
  const skip = (pattern: RegExp): boolean => {
    pattern.lastIndex = index;
    const found = pattern.test(text);
    if (found) index = pattern.lastIndex;
    return found;
  };
  /** Not by one pattern: it would need a stack as long as the string. */
  const skipString = (): boolean => {
    const start = index;
    if (text[index] !== '"') return false;
    index += 1;
    do skip(plain);
    while (skip(escaped));
    if (text[index] === '"') index += 1;
    else index = start;
    return index > start;
  };
  for (;;) {
    skip(blanks);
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
      if (!skipString() && !skip(word)) return { index, expected: expectedFor(character) };
      next = "comma or end";
    } else if (next === "key" || next === "key or end") {
      if (!skipString()) return { index, expected: "a key in double quotes" };
      next = "colon";
    } else if (next === "colon") {
      if (character !== ":") return { index, expected: "a colon" };
      index += 1;
      next = "value";
    } else {
      if (character !== ",") return { index, expected: `, or ${open.at(-1)}` };
      index += 1;
      next = open.at(-1) === "}" ? "key" : "value";
    }
    if (open.length === 0) return undefined;
  }
}

function expectedFor(character: string | undefined): string {
  if (character !== '"') return "a value";
  return 'a string on one line, in which a backslash stands before " \\ / b f n r t or u alone';
}
