import { type Instant, type Millis, minutes, seconds } from "../base/units.js";
import { type ProcessEntry, readProcessEntrySync } from "../system/processes.js";

/** Bounds of the exponential backoff between unsuccessful searches. */
const [minBackoff, maxBackoff]: readonly [Millis, Millis] = [seconds(1), minutes(1)];

/**
 * Finds a process and caches the result for as long as that process runs. Unsuccessful searches are
 * retried with backoff.
 */
export class ProcessLocator<Result extends { readonly process: ProcessEntry | undefined }> {
  readonly #search: () => Promise<Result>;
  readonly #now: () => Instant;
  #cached: Result | undefined;
  #backoff = minBackoff;
  #nextSearchAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(search: () => Promise<Result>, now: () => Instant) {
    this.#search = search;
    this.#now = now;
  }

  async find(): Promise<Result> {
    const cached = this.#cached;
    const entry = cached?.process;
    const isValid = entry
      ? readProcessEntrySync(entry.pid)?.id === entry.id
      : this.#now() < this.#nextSearchAt;
    if (cached !== undefined && isValid) return cached;
    this.#cached = await this.#search();
    this.#backoff = this.#cached.process ? minBackoff : Math.min(2 * this.#backoff, maxBackoff);
    this.#nextSearchAt = this.#now() + this.#backoff;
    return this.#cached;
  }

  /** Drops the cached result, so that the next call searches again. */
  forget(): void {
    this.#cached = undefined;
  }

  /** Allows an immediate search. Call this when there is evidence that the process has started. */
  resetBackoff(): void {
    this.#backoff = minBackoff;
    this.#nextSearchAt = Number.NEGATIVE_INFINITY;
  }
}
