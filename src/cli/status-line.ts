import type { Terminal } from "./command.js";

/** One line on the terminal of stderr that says how far something is; nothing at all if there is none. */
export class StatusLine {
  readonly #terminal: Pick<Terminal, "err" | "errColumns">;
  #isShown = false;

  constructor(terminal: Pick<Terminal, "err" | "errColumns">) {
    this.#terminal = terminal;
  }

  /** Replaces the line. */
  show(text: string): void {
    const { errColumns } = this.#terminal;
    if (errColumns === undefined) return;
    this.#isShown = true;
    // A line that is full would scroll.
    const shown = Array.from(text).slice(0, errColumns - 1);
    this.#terminal.err(`\r${shown.join("")}\x1b[K`);
  }

  /** Leaves nothing behind. */
  clear(): void {
    if (this.#isShown) this.#terminal.err("\r\x1b[K");
    this.#isShown = false;
  }
}

/** A run that ends within so many milliseconds of real time gets no bar. */
const usualPatience = 700;

const barWidth = 24;

/** Gives what shows in `line` how far a long run is; `done` is a share, 0 to 1. */
export function progressBar(line: StatusLine, patience = usualPatience) {
  const begun = performance.now();
  return (done: number, what: string): void => {
    const elapsed = performance.now() - begun;
    if (elapsed < patience) return;
    const filled = Math.min(barWidth, Math.floor(done * barWidth));
    const bar = "█".repeat(filled) + "░".repeat(barWidth - filled);
    const percent = `${Math.floor(done * 100)} %`.padStart(5);
    line.show(`${bar} ${percent}  ${Math.round(elapsed / 1_000)} s  ${what}`);
  };
}
