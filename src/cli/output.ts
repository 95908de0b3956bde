import { sortedByKey } from "../base/compare-texts.js";
import { OperatorError } from "../base/errors.js";
import { formatLocalTime } from "../system/timers.js";
import type { Arguments, OptionSpec, Terminal } from "./command.js";

export { escapeControls, escapeField } from "../base/escape-controls.js";

export const formatOption: OptionSpec = {
  flag: "format",
  kind: "text",
  placeholder: "FORMAT",
  value: ["text", "json"],
  help: "text (the default) or json.",
};

/** Returns the value of `-format`. Throws `OperatorError` if it is invalid. */
export function outputFormat(args: Arguments): "text" | "json" {
  return formatAmong(["text", "json"], args.text("format") ?? "text");
}

/**
 * Returns a function that prints a result as JSON or as text, depending on `-format`. Throws
 * `OperatorError` if the format is invalid.
 */
export function printer(args: Arguments, terminal: Terminal) {
  const isJson = outputFormat(args) === "json";
  return (value: unknown, text: () => string) =>
    terminal.out(isJson ? `${toJson(value)}\n` : text());
}

/** Throws `OperatorError` if `name` is not one of `formats`. */
export function formatAmong<Format extends string>(formats: readonly Format[], given: string) {
  const format = formats.find((one) => one === given);
  if (format !== undefined) return format;
  throw new OperatorError(`Encoding error: Invalid output format ${JSON.stringify(given)}`);
}

/**
 * Formats rows as a table, as Serf does. Every column except the last is padded to its widest cell,
 * columns are separated by two spaces, and whitespace at the end of the table is trimmed.
 */
export function layOut(rows: readonly (readonly string[])[]): string {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [column, cell] of row.entries()) {
      widths[column] = Math.max(widths[column] ?? 0, widthOf(cell));
    }
  }
  const lines = rows.map((row) =>
    row
      .map((cell, column) => (column === row.length - 1 ? cell : pad(cell, widths[column] ?? 0)))
      .join("  "),
  );
  return lines.join("\n").trimEnd();
}

/** Returns the length in code points, which is how Go measures column widths. */
export function widthOf(text: string): number {
  return Array.from(text).length;
}

export function pad(text: string, width: number, alignsRight = false): string {
  const blanks = " ".repeat(Math.max(0, width - widthOf(text)));
  return alignsRight ? blanks + text : text + blanks;
}

/** Serialises to JSON with the same indentation and escaping as Go's encoder. */
export function toJson(value: unknown): string {
  return JSON.stringify(value, undefined, 2).replace(/[<>&\u2028\u2029]/g, jsonEscape);
}

export function jsonEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Converts a map to an object with sorted keys, for {@link toJson}. */
export function toObject<Value>(pairs: ReadonlyMap<string, Value>): Record<string, Value> {
  return Object.fromEntries(sortedByKey(pairs));
}

/**
 * Formats a timestamp in local time as `14:03:07.123`, or as `2026-12-24 14:03:07.123` if it is not
 * on the same day as `now`. `at` is passed to the {@link Date} constructor.
 */
export function clockText(at: number | string, now: number): string {
  const date = new Date(at);
  const text = `${formatLocalTime(date, "-")}.${String(date.getMilliseconds()).padStart(3, "0")}`;
  const isToday = date.toDateString() === new Date(now).toDateString();
  return isToday ? text.slice(text.indexOf(" ") + 1) : text;
}

/** Returns `items` with the unhealthy ones first, otherwise preserving their order. */
export function troubleFirst<Part>(
  parts: readonly Part[],
  isWell: (part: Part) => boolean,
): readonly Part[] {
  return parts.toSorted((one, other) => Number(isWell(one)) - Number(isWell(other)));
}
