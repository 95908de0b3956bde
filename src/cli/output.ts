import { sortedByKey } from "../base/compare-texts.js";
import { OperatorError } from "../base/errors.js";
import { localTime } from "../system/timers.js";
import type { Arguments, OptionSpec, Terminal } from "./command.js";

export { escapeControls, escapeWord } from "../base/escape-controls.js";

export const formatOption: OptionSpec = {
  flag: "format",
  kind: "text",
  placeholder: "FORMAT",
  value: ["text", "json"],
  help: "text (the default) or json.",
};

/** The output format that was asked for. Throws OperatorError if there is no such format. */
export function outputFormat(args: Arguments): "text" | "json" {
  return formatAmong(["text", "json"], args.text("format") ?? "text");
}

/** Gives what prints a result: `value` as JSON, or its `text`. Throws as {@link outputFormat}. */
export function printer(args: Arguments, terminal: Terminal) {
  const isJson = outputFormat(args) === "json";
  return (value: unknown, text: () => string) =>
    terminal.out(isJson ? `${toJson(value)}\n` : text());
}

/** Throws OperatorError if `given` is none of `formats`. */
export function formatAmong<Format extends string>(formats: readonly Format[], given: string) {
  const format = formats.find((one) => one === given);
  if (format !== undefined) return format;
  throw new OperatorError(`Encoding error: Invalid output format ${JSON.stringify(given)}`);
}

/**
 * Rows as Serf lays them out: cells padded to the widest of their column, but in the last one, two
 * spaces between them, and no blanks at the very end.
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

/** Code points, as Go counts them. */
export function widthOf(text: string): number {
  return Array.from(text).length;
}

export function pad(text: string, width: number, alignsRight = false): string {
  const blanks = " ".repeat(Math.max(0, width - widthOf(text)));
  return alignsRight ? blanks + text : text + blanks;
}

/** JSON as Go's encoder indents and escapes it. */
export function toJson(value: unknown): string {
  return JSON.stringify(value, undefined, 2).replace(/[<>&\u2028\u2029]/g, jsonEscape);
}

export function jsonEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** `pairs` as an object for {@link toJson}, keys sorted. */
export function toObject<Value>(pairs: ReadonlyMap<string, Value>): Record<string, Value> {
  return Object.fromEntries(sortedByKey(pairs));
}

/**
 * The form in which commands tell people a time, by this machine's clock: `14:03:07.123`, and before it the day
 * if that is not the one of `now`: `2026-12-24 14:03:07.123`. `at` as {@link Date} takes it.
 */
export function clockText(at: number | string, now: number): string {
  const date = new Date(at);
  const text = `${localTime(date, "-")}.${String(date.getMilliseconds()).padStart(3, "0")}`;
  const isToday = date.toDateString() === new Date(now).toDateString();
  return isToday ? text.slice(text.indexOf(" ") + 1) : text;
}

/** `parts` in their order, but those that are not well first. */
export function troubleFirst<Part>(
  parts: readonly Part[],
  isWell: (part: Part) => boolean,
): readonly Part[] {
  return parts.toSorted((one, other) => Number(isWell(one)) - Number(isWell(other)));
}
