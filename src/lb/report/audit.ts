import { appendFile, rename, stat } from "node:fs/promises";
import { errorMessage } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Millis } from "../../base/units.js";
import type { LastRound } from "./status.js";

/** Size at which the log is rotated to `audit.jsonl.1`. Only one rotated file is kept. */
const rotateBytes = 1_000_000;

/** The audit record of one successful or attempted reconciliation. */
export interface AuditEntry extends Pick<LastRound, "cause" | "way"> {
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

/** Maximum number of lines to buffer while the disk is blocked. Further lines are dropped. */
const maxWaiting = 100;

/** Append-only log of the changes made to the proxies, one JSON object per line. */
export class Audit {
  readonly #path: string;
  readonly #log: Log;
  /** Lines that have not been written yet, at most {@link maxPendingLines}. */
  #waiting: string[] = [];
  #writing: Promise<void> | undefined;
  #isComplaining = false;

  constructor(path: string, log: Log) {
    this.#path = path;
    this.#log = log;
  }

  /** Queues an entry. Never throws. A write failure is logged once until writing succeeds again. */
  add(entry: AuditEntry): void {
    if (this.#waiting.length < maxWaiting) this.#waiting.push(`${JSON.stringify(entry)}\n`);
    this.#writing ??= this.#write().finally(() => {
      this.#writing = undefined;
    });
  }

  async written(): Promise<void> {
    await this.#writing;
  }

  async #write(): Promise<void> {
    while (this.#waiting.length > 0) {
      const lines = this.#waiting.join("");
      this.#waiting = [];
      try {
        const { size } = await stat(this.#path).catch(() => ({ size: 0 }));
        if (size > rotateBytes) await rename(this.#path, `${this.#path}.1`);
        await appendFile(this.#path, lines, { mode: 0o600 });
        this.#isComplaining = false;
      } catch (error) {
        const fields = { file: this.#path, error: errorMessage(error) };
        if (!this.#isComplaining) this.#log.warn(fields, "audit lines not written");
        this.#isComplaining = true;
      }
    }
  }
}
