import { appendFile, rename, stat } from "node:fs/promises";
import { getErrorMessage } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import type { Millis } from "../../base/units.ts";
import { withWriteSlot } from "../../system/files/write-slots.ts";
import { BackgroundWriter, type WriteBatch } from "../../system/output/background-writer.ts";
import type { ReconcileSummary } from "./status.ts";

/** Size at which the log is rotated to `audit.jsonl.1`. Only one rotated file is kept. */
const rotateBytes = 1_000_000;

/** The audit record of one successful or attempted reconciliation. */
export interface AuditEntry extends Pick<ReconcileSummary, "cause" | "way"> {
  readonly time: string;
  readonly balancer: string;
  readonly version: string;
  readonly summary: readonly string[];
  /** Whether the proxy's configuration file was written. */
  readonly wrote: boolean;
  /** The time spent on each kind of task. */
  readonly durations: Readonly<Partial<Record<string, Millis>>>;
  readonly result: "confirmed" | "waiting" | "failed";
  readonly error: string | undefined;
  /** Outcome of the rollback, if there was one. */
  readonly rollback: string | undefined;
}

/** Maximum size of the lines that wait for the disk. Further lines are dropped. */
const maxQueuedBytes = 1_048_576;

/** Append-only log of the changes made to the proxies, one JSON object per line. */
export class AuditLog {
  readonly #path: string;
  readonly #log: StructuredLogger;
  readonly #writer = new BackgroundWriter(maxQueuedBytes, (batch) => this.#writeBatch(batch));
  #hasLoggedError = false;

  constructor(path: string, log: StructuredLogger) {
    this.#path = path;
    this.#log = log;
  }

  /** Queues an entry. Never throws. A write failure is logged once until writing succeeds again. */
  add(entry: AuditEntry): void {
    this.#writer.append(Buffer.from(`${JSON.stringify(entry)}\n`));
    void this.#writer.flush();
  }

  /** Writes the queued entries, and ignores any later ones. */
  close(): Promise<void> {
    return this.#writer.close();
  }

  async #writeBatch({ lines }: WriteBatch): Promise<void> {
    if (lines.length === 0) return;
    try {
      await withWriteSlot(this.#path, async () => {
        const { size } = await stat(this.#path).catch(() => ({ size: 0 }));
        if (size > rotateBytes) await rename(this.#path, `${this.#path}.1`);
        await appendFile(this.#path, Buffer.concat(lines), { mode: 0o600 });
      });
      this.#hasLoggedError = false;
    } catch (error) {
      const fields = { file: this.#path, error: getErrorMessage(error) };
      if (!this.#hasLoggedError) this.#log.warn(fields, "failed to write audit log");
      this.#hasLoggedError = true;
    }
  }
}
