import { fstatSync } from "node:fs";
import { inspect } from "node:util";
import { formatSystemError } from "../base/system-errors.ts";
import type { Bytes, Millis } from "../base/units.ts";
import { LogFile, type LostLinesFormatter } from "../system/output/log-file.ts";
import { NonBlockingWriter } from "../system/output/non-blocking-writer.ts";
import { toOutputFile } from "../system/output/output-file.ts";
import { exitAfterFlush, setCrashReporter } from "../system/output/process-exit.ts";
import { isFileStream, type StandardStream } from "./standard-output.ts";

/**
 * Maximum time that the process lingers after its command has ended, for example to flush logs to a
 * stalled reader. A stalled file gets as long as it needs.
 */
const exitGracePeriod: Millis = 500;

type LineWriter = (line: string | Bytes) => void;

/**
 * The stdout and stderr of a command that keeps running. Writes never block or fail, so the process
 * survives a slow or closed reader and a stalled or full disk, if necessary by dropping lines.
 */
export class LogOutput {
  readonly out: LineWriter;
  readonly err: LineWriter;
  formatNotice: LostLinesFormatter = (count, reason) =>
    `==> Warning: log lines lost: ${count} (${reason})\n`;

  constructor(stdout: StandardStream, stderr: StandardStream) {
    this.out = this.#createWriter(stdout);
    // Two queues would reorder the lines of one file.
    this.err = isSameFile(stdout, stderr) ? this.out : this.#createWriter(stderr);
    setCrashReporter((error) => this.err(`${inspect(error)}\n\nNode.js ${process.version}\n`));
  }

  /** Ends the process soon, unless it runs out of work first. */
  scheduleExit(): void {
    setTimeout(() => exitAfterFlush(), exitGracePeriod).unref();
  }

  #createWriter(stream: StandardStream): LineWriter {
    return isFileStream(stream) ? this.#createFileWriter(stream) : this.#createPipeWriter(stream);
  }

  #createFileWriter({ fd }: StandardStream): LineWriter {
    const file = new LogFile(toOutputFile(fd), (count, reason) => this.formatNotice(count, reason));
    return (line) => file.write(line);
  }

  #createPipeWriter(stream: StandardStream): LineWriter {
    // Node.js writes to TTYs synchronously, so a terminal paused with Ctrl-S would block the whole
    // process.
    const { _handle: handle } = stream as { _handle?: { setBlocking?(on: boolean): void } };
    if ("isTTY" in stream) handle?.setBlocking?.(false);
    const writer = new NonBlockingWriter((count, error) =>
      error === undefined
        ? this.formatNotice(count, "the process reading the output was too slow")
        : `\n${this.formatNotice(count, formatSystemError(error))}`,
    );
    return (line) =>
      writer.write(stream, typeof line === "string" ? line : Buffer.from(line).toString());
  }
}

function isSameFile(a: StandardStream, b: StandardStream): boolean {
  const [first, second] = [fstatSync(a.fd), fstatSync(b.fd)];
  return isFileStream(a) && first.dev === second.dev && first.ino === second.ino;
}
