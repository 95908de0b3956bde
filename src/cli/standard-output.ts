import { writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { formatSystemError } from "../base/system-errors.js";
import type { Bytes } from "../base/units.js";
import { type NonBlockingSink, NonBlockingWriter } from "../system/non-blocking-writer.js";

/**
 * `process.stdout` or `process.stderr`. It is a `Socket` for pipes and TTYs, and a plain stream
 * otherwise.
 */
type StandardStream = NodeJS.WriteStream & { readonly fd: number };

/**
 * Whether to use colours: the stream is a capable TTY and NO_COLOR is not set (see no-color.org).
 */
export function supportsColours(isTerminal: boolean | undefined, env: NodeJS.ProcessEnv): boolean {
  return isTerminal === true && (env.NO_COLOR ?? "") === "" && env.TERM !== "dumb";
}

/**
 * Wraps stdout or stderr. By default, output is written completely, however slow the reader is.
 * After {@link enableLogMode}, writes never block and lines may be dropped.
 */
export class StdioWriter {
  readonly #stream: StandardStream;
  readonly #onError: (reason: Error) => void;
  /**
   * Whether the target is a file or device, for which the Node.js stream can silently write only
   * part of a chunk.
   */
  readonly #isFile: boolean;
  #logWriter: NonBlockingWriter | undefined;

  /** `onError` is called when a write fails, except in log mode. */
  constructor(stream: StandardStream, onError: (error: Error) => void) {
    this.#stream = stream;
    this.#onError = onError;
    this.#isFile = !(stream instanceof Socket);
    stream.on("error", (error) => this.#fail(error));
  }

  write(text: string | Bytes): void {
    if (this.#logWriter !== undefined) {
      const stream = this.#isFile ? createFileStream(this.#stream.fd) : this.#stream;
      this.#logWriter.write(stream, typeof text === "string" ? text : Buffer.from(text).toString());
    } else if (this.#isFile) {
      const error = writeToFile(this.#stream.fd, text);
      if (error !== undefined) this.#fail(error);
    } else this.#stream.write(text);
  }

  /**
   * Makes writes non-blocking, so that the process survives slow or closed readers by dropping
   * output.
   */
  enableLogMode(formatDropNotice = formatDroppedLinesWarning): void {
    this.#logWriter = new NonBlockingWriter(formatDropNotice);
    // Node.js writes to TTYs synchronously, so a terminal paused with Ctrl-S would block the whole
    // process.
    const { _handle: handle } = this.#stream as { _handle?: { setBlocking?(on: boolean): void } };
    if ("isTTY" in this.#stream) handle?.setBlocking?.(false);
  }

  #fail(error: Error): void {
    if (this.#logWriter === undefined) this.#onError(error);
  }
}

function createFileStream(fd: number): NonBlockingSink {
  return { writableLength: 0, write: (text, done) => done(writeToFile(fd, text)) };
}

function writeToFile(fd: number, text: string | Bytes): Error | undefined {
  try {
    writeFileSync(fd, text);
    return undefined;
  } catch (error) {
    return error as Error;
  }
}

function formatDroppedLinesWarning(lines: number, error: Error | undefined): string {
  // A write that failed on a full disk may have left a partial line, so start the notice on a new
  // line.
  const [prefix, reason] =
    error === undefined
      ? ["", "the process reading the output was too slow"]
      : ["\n", formatSystemError(error)];
  return `${prefix}==> Warning: log lines lost: ${lines} (${reason})\n`;
}
