import { type Instant, type Millis, minutes, seconds } from "../base/units.js";
import { type ProcessEntry, readProcessEntry } from "../system/processes.js";

/** Bounds of the exponential backoff between unsuccessful searches. */
const [firstPause, lastPause]: readonly [Millis, Millis] = [seconds(1), minutes(1)];

/**
 * Finds a process and caches the result for as long as that process runs. Unsuccessful searches are
 * retried with backoff.
 */
export class SoughtProcess<Known extends { readonly process: ProcessEntry | undefined }> {
  readonly #seek: () => Promise<Known>;
  readonly #now: () => Instant;
  #known: Known | undefined;
  #pause = firstPause;
  #seekAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(seek: () => Promise<Known>, now: () => Instant) {
    this.#seek = seek;
    this.#now = now;
  }

  async find(): Promise<Known> {
    const known = this.#known;
    const was = known?.process;
    const holds = was
      ? (await readProcessEntry(was.pid))?.id === was.id
      : this.#now() < this.#seekAt;
    if (known !== undefined && holds) return known;
    this.#known = await this.#seek();
    this.#pause = this.#known.process ? firstPause : Math.min(2 * this.#pause, lastPause);
    this.#seekAt = this.#now() + this.#pause;
    return this.#known;
  }

  /** Allows an immediate search. Call this when there is evidence that the process has started. */
  seekAnew(): void {
    this.#pause = firstPause;
    this.#seekAt = Number.NEGATIVE_INFINITY;
  }
}
