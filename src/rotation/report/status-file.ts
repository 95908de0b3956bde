import { writeFile } from "node:fs/promises";
import { CoalescedTask } from "../../base/coalesced-task.ts";
import { getErrorMessage } from "../../base/errors.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { withWriteSlot } from "../../system/files/write-slots.ts";
import type { LoadBalancerDeps } from "../host.ts";
import { nodeFileSystem, renameIntoPlace } from "../state-dir/disk.ts";
import type { LbStatus } from "./status.ts";

/** Minimum interval between writes. Changes within it are coalesced. */
const minWriteInterval: Millis = 100;

/**
 * The file is rewritten at least this often, so that readers can detect a hung process. Both this and
 * the sync interval count from the last sync. If one divided the other, every periodic sync would be
 * written as "working", and the verdicts of all servers would be computed twice for it.
 */
const heartbeatInterval: Millis = seconds(9);

/** Time after a write from which readers consider the file stale. */
const validity: Millis = seconds(30);

/** Writes the status to a file (mode 0600) whenever it changes. */
export class StatusFile {
  readonly #path: string;
  readonly #host: LoadBalancerDeps;
  readonly #status: () => LbStatus;
  #writtenAt: Instant = Number.NEGATIVE_INFINITY;
  #due: Instant | undefined;
  #cancelTimer: (() => void) | undefined;
  readonly #save = new CoalescedTask(() => this.#replace());
  #isActive = true;
  #isOneShot = false;
  #hasLoggedError = false;

  constructor(path: string, host: LoadBalancerDeps, status: () => LbStatus) {
    this.#path = path;
    this.#host = host;
    this.#status = status;
  }

  /**
   * Returns the PID of this process and the time by which it will rewrite the file, or null after
   * a one-shot run.
   */
  keeper(): LbStatus["keeper"] {
    if (this.#isOneShot) return null;
    const renewedBy = new Date(Date.parse(this.#host.wallClock()) + validity);
    return {
      pid: process.pid,
      renewedBy: renewedBy.toISOString(),
      ...(!this.#isActive && { stopped: true }),
    };
  }

  /** Schedules a write after a status change. */
  touch(): void {
    if (!this.#isActive) return;
    const sinceLast = this.#host.now() - this.#writtenAt;
    this.#scheduleWrite(Math.max(0, minWriteInterval - sinceLast));
  }

  /**
   * Writes the file immediately. Never throws. A failure is logged once until writing succeeds
   * again.
   */
  async write(): Promise<void> {
    this.#due = undefined;
    this.#writtenAt = this.#host.now();
    await this.#save.run();
  }

  /**
   * Stops the heartbeat and writes the final status. The result of a one-shot run remains valid, so
   * its `keeper` is null. Any other status is marked as stopped, so that readers see it as stale.
   */
  async stop(isOneShot: boolean): Promise<void> {
    this.#isActive = false;
    this.#isOneShot = isOneShot;
    this.#cancelTimer?.();
    await this.write();
  }

  #scheduleWrite(delay: Millis): void {
    const at = this.#host.now() + delay;
    if (this.#due !== undefined && this.#due <= at) return;
    this.#cancelTimer?.();
    this.#due = at;
    this.#cancelTimer = this.#host.after(delay, () => {
      void this.write().then(() => {
        if (this.#isActive) this.#scheduleWrite(heartbeatInterval);
      });
    });
  }

  async #replace(): Promise<void> {
    const path = this.#path;
    try {
      // The status is rewritten often and is worthless after a crash, so it is not synced to disk.
      await renameIntoPlace(nodeFileSystem, path, (temporary) =>
        withWriteSlot(path, () =>
          writeFile(temporary, `${JSON.stringify(this.#status())}\n`, { mode: 0o600 }),
        ),
      );
      this.#hasLoggedError = false;
    } catch (error) {
      const fields = { file: path, error: getErrorMessage(error) };
      if (!this.#hasLoggedError) this.#host.log.warn(fields, "failed to write status file");
      this.#hasLoggedError = true;
    }
  }
}
