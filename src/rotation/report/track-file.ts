import { CoalescedTask } from "../../base/coalesced-task.ts";
import { getErrorMessage } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import { writeFileInPlace } from "../../system/files/write-in-place.ts";

/**
 * Priority adjustments for a keepalived `track_file` of weight 1 (see handlers/lb/keepalived.conf).
 * `unfit` puts keepalived in the FAULT state, `preferred` preempts a holder of equal priority, and
 * `unwilling` lets any other eligible node take over.
 */
export const keepalivedTrackValues = {
  unfit: -254,
  unwilling: -20,
  normal: 0,
  preferred: 20,
} as const;

/**
 * Returns this node's keepalived priority adjustment. The node is `unfit` only if a proxy is
 * unreachable. A failed reconciliation is not enough, because the proxy still serves its last good
 * state.
 */
export function computeKeepalivedTrackValue(
  areProxiesReachable: boolean,
  preferred: boolean,
  isDraining = false,
): number {
  if (!areProxiesReachable) return keepalivedTrackValues.unfit;
  if (isDraining) return keepalivedTrackValues.unwilling;
  return preferred ? keepalivedTrackValues.preferred : keepalivedTrackValues.normal;
}

/** Writes keepalived's `track_file`. */
export class KeepalivedTrackFile {
  readonly #path: string;
  readonly #log: StructuredLogger;
  readonly #save = new CoalescedTask(() => this.#write());
  #wanted: number | undefined;
  #written: number | undefined;
  #hasLoggedError = false;

  constructor(path: string, log: StructuredLogger) {
    this.#path = path;
    this.#log = log;
  }

  /**
   * Writes `value` in the background if it has changed. A failure is logged once and retried on the
   * next call.
   */
  set(value: number): void {
    this.#wanted = value;
    void this.#save.run();
  }

  /** Resolves when the last value has been written or has failed. */
  async flush(): Promise<void> {
    await this.#save.pending;
  }

  async #write(): Promise<void> {
    const value = this.#wanted;
    if (value === this.#written) return;
    try {
      // Write in place, because keepalived briefly sees a replaced file as missing.
      await writeFileInPlace(this.#path, Buffer.from(`${value}\n`));
    } catch (error) {
      const fields = { file: this.#path, reason: getErrorMessage(error) };
      if (!this.#hasLoggedError) this.#log.error(fields, "failed to write track file");
      this.#hasLoggedError = true;
      return;
    }
    this.#log.info({ file: this.#path, value }, "track file written");
    this.#hasLoggedError = false;
    this.#written = value;
  }
}
