import type { WriteStream } from "node:tty";
import { stripVTControlCharacters } from "node:util";
import type { Millis } from "../base/units.js";

const styles = { bold: 1, dim: 2, inverse: 7, red: 31, green: 32, yellow: 33, blue: 34, cyan: 36 };
type LineStyle = keyof typeof styles;

/** A web node gets one of these by its number. */
const nodeStyles: readonly LineStyle[] = ["green", "yellow", "blue", "cyan"];

/** How often the line at the bottom is brought up to date. */
const statusEvery: Millis = 500;

/**
 * What the user sees: lines that tell what happens, and on a terminal a line at the bottom that says
 * how things are. Into a pipe or a file go the lines alone, without colours.
 */
export class DemoScreen {
  /** True once the demo ends: what its processes say then is not part of the show. */
  muted = false;
  readonly #out: WriteStream;
  readonly #isTerminal: boolean;
  readonly #began = performance.now();
  #status = "";

  constructor(out: WriteStream) {
    this.#out = out;
    this.#isTerminal = out.isTTY === true;
  }

  paint(text: string, style: LineStyle): string {
    if (!this.#isTerminal || process.env.NO_COLOR) return text;
    return `\x1b[${styles[style]}m${text}\x1b[0m`;
  }

  /** `text` in the colour of the node called `name`. */
  paintName(name: string, text = name): string {
    const number = Number(/\d+$/.exec(name)?.[0] ?? Number.NaN);
    return this.paint(text, nodeStyles[number % nodeStyles.length] ?? "bold");
  }

  /** One thing that happened, and to whom. */
  tell(who: string, text: string): void {
    if (this.muted) return;
    const time = ((performance.now() - this.#began) / 1_000).toFixed(1).padStart(6);
    const gap = " ".repeat(Math.max(1, 10 - who.length));
    this.line(`${this.paint(time, "dim")}  ${this.paintName(who)}${gap}${text}`);
  }

  line(text: string): void {
    this.#out.write(`${this.#clear()}${text}\n${this.#status}`);
  }

  /** Keeps the line at the bottom up to date; returns what takes it away. */
  keepStatus(parts: () => readonly string[]): () => void {
    const timer = setInterval(() => this.#showStatus(parts()), statusEvery);
    return () => {
      clearInterval(timer);
      this.#showStatus([]);
    };
  }

  /** Replaces the line at the bottom with as many of `parts` as fit; nothing without a terminal. */
  #showStatus(parts: readonly string[]): void {
    if (!this.#isTerminal) return;
    let fitting = parts.length;
    while (visibleLength(parts.slice(0, fitting)) >= (this.#out.columns || 80)) fitting -= 1;
    this.#status = parts.slice(0, fitting).join("");
    this.#out.write(`${this.#clear()}${this.#status}`);
  }

  #clear(): string {
    return this.#isTerminal ? "\r\x1b[K" : "";
  }
}

function visibleLength(parts: readonly string[]): number {
  return stripVTControlCharacters(parts.join("")).length;
}
