/** What text is written to: a stream of Node.js, or another whose `write` does not block. */
export interface TextStream {
  /** What was written and is still to be taken. */
  readonly writableLength: number;
  /** Calls `done` when `text` was taken, or with why it was not. */
  write(text: string, done: (error?: Error | null) => void): unknown;
}

/** Says how many lines were lost, in whole lines of its own; `error`: why, if the stream told. */
export type TellLoss = (count: number, error: Error | undefined) => string;

/** What waits at most for a reader that takes nothing: some thousand lines, each of which costs more than its text. */
const maxWaiting = 262_144;

/**
 * The way of a record's lines, a log's for one, to the reader, who may hang, be gone or have a full disk: the
 * program never waits for it, never fails by it, and keeps no more than {@link maxWaiting} for it. Lines that
 * find no place are counted, and that is said before the next one that does.
 */
export class RecordOutlet {
  readonly #tellLoss: TellLoss;
  readonly #limit: number;
  #lost = 0;
  #error: Error | undefined;

  constructor(tellLoss: TellLoss, limit = maxWaiting) {
    this.#tellLoss = tellLoss;
    this.#limit = limit;
  }

  /** Lines that found no place since the last one that did. */
  get lost(): number {
    return this.#lost;
  }

  /** Takes one line with its newline; without a `stream` it is lost. */
  write(stream: TextStream | undefined, line: string): void {
    if (stream === undefined || stream.writableLength > this.#limit) {
      this.#lost += 1;
      return;
    }
    const lost = this.#lost;
    const notice = lost === 0 ? "" : this.#tellLoss(lost, this.#error);
    this.#lost = 0;
    stream.write(`${notice}${line}`, (error) => {
      this.#error = error ?? undefined;
      if (error) this.#lost += lost + 1;
    });
  }
}
