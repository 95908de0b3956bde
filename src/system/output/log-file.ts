import { formatSystemError } from "../../base/system-errors.ts";
import type { Bytes } from "../../base/units.ts";
import { BackgroundWriter, type WriteBatch } from "./background-writer.ts";
import { type OutputFile, writeAllBytes } from "./output-file.ts";

/** Formats a newline-terminated notice that `count` log lines were lost. */
export type LostLinesFormatter = (count: number, reason: string) => string;

/**
 * Maximum size of the lines that wait for the disk. Even a healthy disk gets only one write per turn
 * of the event loop, in which a client can send tens of thousands of events.
 */
const maxQueuedLogBytes = 4 * 1_048_576;

/**
 * Appends log lines to a file in the background. Lines that cannot be queued or written are counted,
 * and a notice takes their place once the disk accepts writes again.
 */
export class LogFile {
  readonly #file: Pick<OutputFile, "write">;
  readonly #formatNotice: LostLinesFormatter;
  readonly #writer: BackgroundWriter;
  /** The number of lost lines that no notice has reported yet. */
  #lost = 0;
  /** The error of the last write, if it failed. */
  #error: unknown;

  constructor(
    file: Pick<OutputFile, "write">,
    formatNotice: LostLinesFormatter,
    maxQueuedBytes = maxQueuedLogBytes,
  ) {
    this.#file = file;
    this.#formatNotice = formatNotice;
    this.#writer = new BackgroundWriter(maxQueuedBytes, (batch) => this.#writeBatch(batch));
  }

  write(line: string | Bytes): void {
    this.#writer.append(Buffer.from(line));
    void this.#writer.flush();
  }

  async #writeBatch({ dropped, lines }: WriteBatch): Promise<void> {
    let writtenBytes = 0;
    try {
      if (this.#lost > 0) await this.#writeNotice();
      await writeAllBytes(this.#file, Buffer.concat(lines), (total) => {
        writtenBytes = total;
      });
    } catch (error) {
      this.#error = error;
      this.#lost += countUnwrittenLines(lines, writtenBytes);
    }
    if (dropped === 0) return;
    this.#lost += dropped;
    await this.#writeBatch({ lines: [], dropped: 0 });
  }

  async #writeNotice(): Promise<void> {
    // A write that failed on a full disk may have left a partial line.
    const notice =
      this.#error === undefined
        ? this.#formatNotice(this.#lost, "the disk was too slow")
        : `\n${this.#formatNotice(this.#lost, formatSystemError(this.#error))}`;
    await writeAllBytes(this.#file, Buffer.from(notice));
    this.#lost = 0;
    this.#error = undefined;
  }
}

function countUnwrittenLines(lines: readonly Bytes[], writtenBytes: number): number {
  let end = 0;
  return lines.filter(({ length }) => {
    end += length;
    return end > writtenBytes;
  }).length;
}
