// What the user sees: lines that tell what happens, and on a terminal a line at the bottom that says
// how things are. Into a pipe or a file go the lines alone, without colours.
import { stripVTControlCharacters } from "node:util";
import type { Millis } from "../base/units.js";

const styles = { bold: 1, dim: 2, inverse: 7, red: 31, green: 32, yellow: 33, blue: 34, cyan: 36 };
type LineStyle = keyof typeof styles;

/** A web node gets one of these by its number. */
const nodeStyles: readonly LineStyle[] = ["green", "yellow", "blue", "cyan"];

/** How often the line at the bottom is brought up to date. */
const statusEvery: Millis = 500;

const { stdout } = process;
const clearLine = stdout.isTTY ? "\r\x1b[K" : "";
const began = performance.now();
let status = "";
let isMuted = false;

export function paint(text: string, style: LineStyle): string {
  if (!stdout.isTTY || process.env.NO_COLOR) return text;
  return `\x1b[${styles[style]}m${text}\x1b[0m`;
}

/** `text` in the colour of the node called `name`. */
export function paintName(name: string, text = name): string {
  const number = Number(/\d+$/.exec(name)?.[0] ?? Number.NaN);
  return paint(text, nodeStyles[number % nodeStyles.length] ?? "bold");
}

/** One thing that happened, and to whom. */
export function tell(who: string, text: string): void {
  if (isMuted) return;
  const time = ((performance.now() - began) / 1_000).toFixed(1).padStart(6);
  const gap = " ".repeat(Math.max(1, 10 - who.length));
  showLine(`${paint(time, "dim")}  ${paintName(who)}${gap}${text}`);
}

/** The demo ends: what its processes say from now on is not part of the show. */
export function mute(): void {
  isMuted = true;
}

export function showLine(text: string): void {
  stdout.write(`${clearLine}${text}\n${status}`);
}

/** Keeps the line at the bottom up to date; returns what takes it away. */
export function keepStatus(parts: () => readonly string[]): () => void {
  const timer = setInterval(() => showStatus(parts()), statusEvery);
  return () => {
    clearInterval(timer);
    showStatus([]);
  };
}

/** Replaces the line at the bottom with as many of `parts` as fit; nothing without a terminal. */
function showStatus(parts: readonly string[]): void {
  if (!stdout.isTTY) return;
  status = "";
  for (const part of parts) {
    if (stripVTControlCharacters(status + part).length >= (stdout.columns || 80)) break;
    status += part;
  }
  stdout.write(`${clearLine}${status}`);
}
