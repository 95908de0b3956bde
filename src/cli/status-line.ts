import type { Terminal } from "./command.ts";

/** A single-line progress display on stderr. It does nothing if stderr is not a TTY. */
export class StatusLine {
  readonly #terminal: Pick<Terminal, "err" | "stderrColumns">;
  #isShown = false;

  constructor(terminal: Pick<Terminal, "err" | "stderrColumns">) {
    this.#terminal = terminal;
  }

  /** Replaces the current contents of the line. */
  show(text: string): void {
    const { stderrColumns } = this.#terminal;
    if (stderrColumns === undefined) return;
    this.#isShown = true;
    // Leave the last column empty, because filling it would wrap the line.
    const shown = Array.from(text).slice(0, stderrColumns - 1);
    this.#terminal.err(`\r${shown.join("")}\x1b[K`);
  }

  /** Erases the line. */
  clear(): void {
    if (this.#isShown) this.#terminal.err("\r\x1b[K");
    this.#isShown = false;
  }
}

/** Delay in milliseconds before the progress bar appears, so that short runs show none. */
const defaultShowDelay = 700;

const barWidth = 24;

/**
 * Returns a function that draws a progress bar in `line`. Its `done` argument is a fraction from 0
 * to 1.
 */
export function createProgressBar(line: StatusLine, showDelay = defaultShowDelay) {
  const startTime = performance.now();
  return (done: number, label: string): void => {
    const elapsed = performance.now() - startTime;
    if (elapsed < showDelay) return;
    const filled = Math.min(barWidth, Math.floor(done * barWidth));
    const bar = "█".repeat(filled) + "░".repeat(barWidth - filled);
    const percent = `${Math.floor(done * 100)} %`.padStart(5);
    line.show(`${bar} ${percent}  ${Math.round(elapsed / 1_000)} s  ${label}`);
  };
}
