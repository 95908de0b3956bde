import { type Millis, seconds } from "../../base/units.ts";
import { resolvesWithin, type TimeoutScheduler } from "../../system/timers.ts";

/** Maximum time for which one stall of a disk delays scripts. */
const maxRecordWait: Millis = seconds(1);

/**
 * Delays a script until the records that must precede it are written, so that a script that kills
 * its agent does not run again after the restart. The proxy matters more, so once a write has taken
 * too long, no script waits until that write has finished.
 */
export class RecordBarrier {
  readonly #schedule: TimeoutScheduler;
  /** Each releases one waiting script. None is older than {@link maxRecordWait}. */
  readonly #waiting = new Set<() => void>();
  #overdueWrites = 0;

  constructor(schedule: TimeoutScheduler) {
    this.#schedule = schedule;
  }

  /** Returns undefined if the script can start immediately. */
  waitFor(writes: readonly (Promise<void> | undefined)[]): Promise<void> | undefined {
    if (this.#overdueWrites > 0 || writes.every((write) => write === undefined)) return undefined;
    return new Promise((release) => void this.#watch(Promise.all(writes), release));
  }

  async #watch(written: Promise<unknown>, release: () => void): Promise<void> {
    this.#waiting.add(release);
    if (await resolvesWithin(maxRecordWait, written, this.#schedule)) {
      this.#waiting.delete(release);
      release();
      return;
    }
    this.#overdueWrites += 1;
    for (const releaseScript of this.#waiting) releaseScript();
    this.#waiting.clear();
    await written;
    this.#overdueWrites -= 1;
  }
}
