import { writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { RecordOutlet, type TextStream } from "../base/record-outlet.js";
import { systemFault } from "../base/system-texts.js";
import type { Bytes } from "../base/units.js";

/** What Node.js has for it: a socket for pipes and terminals, else another stream. */
type StandardStream = NodeJS.WriteStream & { readonly fd: number };

/** True for a terminal that has colours, unless the user wants none (no-color.org). */
export function hasColours(isTerminal: boolean | undefined, env: NodeJS.ProcessEnv): boolean {
  return isTerminal === true && (env.NO_COLOR ?? "") === "" && env.TERM !== "dumb";
}

/**
 * Standard output or standard error. What a command has to say is written whole, however long its reader
 * takes. After {@link outlive} it is a record, which may lose lines.
 */
export class StandardOutput {
  readonly #stream: StandardStream;
  readonly #onFault: (reason: Error) => void;
  /** It goes to a file or a device: there the stream may write a part of a text and say nothing. */
  readonly #isFile: boolean;
  #record: RecordOutlet | undefined;

  /** `onFault` hears why the output takes nothing, unless the process outlives that. */
  constructor(stream: StandardStream, onFault: (error: Error) => void) {
    this.#stream = stream;
    this.#onFault = onFault;
    this.#isFile = !(stream instanceof Socket);
    stream.on("error", (error) => this.#fail(error));
  }

  write(text: string | Bytes): void {
    if (this.#record !== undefined) {
      const stream = this.#isFile ? fileStream(this.#stream.fd) : this.#stream;
      this.#record.write(stream, typeof text === "string" ? text : Buffer.from(text).toString());
    } else if (this.#isFile) {
      const error = writeToFile(this.#stream.fd, text);
      if (error !== undefined) this.#fail(error);
    } else this.#stream.write(text);
  }

  /** From now on the process goes on without its readers, and what they do not take is lost. */
  outlive(): void {
    this.#record = new RecordOutlet(lossOf);
    // Node.js waits for terminals, and one that is held by Ctrl-S would hold the whole process.
    const { _handle: handle } = this.#stream as { _handle?: { setBlocking?(on: boolean): void } };
    if ("isTTY" in this.#stream) handle?.setBlocking?.(false);
  }

  #fail(error: Error): void {
    if (this.#record === undefined) this.#onFault(error);
  }
}

function fileStream(fd: number): TextStream {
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

function lossOf(lines: number, error: Error | undefined): string {
  // A full disk may have taken a part of a line.
  const [begin, reason] =
    error === undefined ? ["", "the reader was too slow"] : ["\n", systemFault(error)];
  return `${begin}==> Warning: log lines lost: ${lines} (${reason})\n`;
}
