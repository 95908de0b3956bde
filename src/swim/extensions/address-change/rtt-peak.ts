import type { Millis } from "../../../base/units.ts";

/** Number of samples per window. With the `lan` profile, the probes supply one per second. */
const windowSize = 32;

/** Tracks the longest round-trip time in the current and the previous window of samples. */
export class RttPeak {
  #previous: Millis = 0;
  #current: Millis = 0;
  #count = 0;

  get value(): Millis {
    return Math.max(this.#previous, this.#current);
  }

  addSample(rtt: Millis): void {
    this.#current = Math.max(this.#current, rtt);
    this.#count += 1;
    if (this.#count < windowSize) return;
    this.#previous = this.#current;
    this.#current = 0;
    this.#count = 0;
  }
}
