/** A Node.js writable stream, or any other sink whose `write` does not block. */
interface NonBlockingSink {
  /** Amount of data that is buffered and not yet flushed. */
  readonly writableLength: number;
  /** Calls `done` once `text` has been flushed, or with an error if the write failed. */
  write(text: string, done: (error?: Error | null) => void): unknown;
}

/**
 * Formats a newline-terminated notice that `count` lines were dropped. `error` is the last write
 * error, if any.
 */
type DroppedLinesNoticeFormatter = (count: number, error: Error | undefined) => string;

/**
 * Maximum amount of data buffered for a stalled reader, which is enough for a few thousand lines.
 * Actual memory use is higher, because each buffered write has its own overhead.
 */
const maxBufferedBytes = 262_144;

/**
 * Writes lines, such as log output, to a stream that may stall or close. It
 * never blocks or throws, and buffers at most {@link maxBufferedBytes}. Lines that cannot be
 * written are dropped and counted, and a notice precedes the next line that is written.
 */
export class NonBlockingWriter {
  readonly #formatDropNotice: DroppedLinesNoticeFormatter;
  readonly #limit: number;
  #dropped = 0;
  #error: Error | undefined;

  constructor(formatDropNotice: DroppedLinesNoticeFormatter, limit = maxBufferedBytes) {
    this.#formatDropNotice = formatDropNotice;
    this.#limit = limit;
  }

  /** Number of lines dropped since the last successful write. */
  get dropped(): number {
    return this.#dropped;
  }

  /**
   * Writes one newline-terminated line. The line is dropped if `stream` is undefined or its buffer
   * is full.
   */
  write(stream: NonBlockingSink | undefined, line: string): void {
    if (stream === undefined || stream.writableLength > this.#limit) {
      this.#dropped += 1;
      return;
    }
    const dropped = this.#dropped;
    const notice = dropped === 0 ? "" : this.#formatDropNotice(dropped, this.#error);
    this.#dropped = 0;
    stream.write(`${notice}${line}`, (error) => {
      this.#error = error ?? undefined;
      if (error) this.#dropped += dropped + 1;
    });
  }
}
