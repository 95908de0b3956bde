// Demo output: a scrolling event log plus, on a terminal, a status line at the bottom. Output to a
// pipe or file has no status line and no colours.
import { stripVTControlCharacters } from "node:util";
import type { Millis } from "../src/base/units.ts";

const styles = { bold: 1, dim: 2, inverse: 7, red: 31, green: 32, yellow: 33, blue: 34, cyan: 36 };
type LineStyle = keyof typeof styles;

/** Colours for web nodes, selected by node number. */
const nodeStyles: readonly LineStyle[] = ["green", "yellow", "blue", "cyan"];

/** Refresh interval of the status line. */
const statusInterval: Millis = 500;

const { stdout } = process;
const clearLine = stdout.isTTY ? "\r\x1b[K" : "";
const startedAt = performance.now();
let status = "";
let isMuted = false;

export function paint(text: string, style: LineStyle): string {
  if (!stdout.isTTY || process.env.NO_COLOR) return text;
  return `\x1b[${styles[style]}m${text}\x1b[0m`;
}

/** Returns `text` in the colour of the node `name`. */
export function paintName(name: string, text = name): string {
  const number = Number(/\d+$/.exec(name)?.[0] ?? Number.NaN);
  return paint(text, nodeStyles[number % nodeStyles.length] ?? "bold");
}

/** Prints a timestamped event line. */
export function printEvent(source: string, text: string): void {
  if (isMuted) return;
  const time = ((performance.now() - startedAt) / 1_000).toFixed(1).padStart(6);
  const gap = " ".repeat(Math.max(1, 10 - source.length));
  printLine(`${paint(time, "dim")}  ${paintName(source)}${gap}${text}`);
}

/** Suppresses or resumes event lines, so that shutdown noise is not shown. */
export function setMuted(muted: boolean): void {
  isMuted = muted;
}

export function printLine(text: string): void {
  stdout.write(`${clearLine}${text}\n${status}`);
}

/** Refreshes the status line periodically. Returns a function that stops and clears it. */
export function startStatusLine(parts: () => readonly string[]): () => void {
  const timer = setInterval(() => showStatus(parts()), statusInterval);
  return () => {
    clearInterval(timer);
    showStatus([]);
  };
}

/** Redraws the status line with as many of `parts` as fit. Does nothing without a terminal. */
function showStatus(parts: readonly string[]): void {
  if (!stdout.isTTY) return;
  status = "";
  for (const part of parts) {
    if (stripVTControlCharacters(status + part).length >= (stdout.columns || 80)) break;
    status += part;
  }
  stdout.write(`${clearLine}${status}`);
}
