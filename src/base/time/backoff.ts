import type { Millis } from "../units.ts";

/** The first and the longest delay of an exponential backoff. */
export type BackoffRange = readonly [initial: Millis, max: Millis];

/** Returns `initial`, doubled for each of the previous consecutive `failures`, capped at `max`. */
export function computeBackoff([initial, max]: BackoffRange, failures: number): Millis {
  // The exponent is capped because 0 * Infinity is NaN.
  return Math.min(max, initial * 2 ** Math.min(failures, 30));
}
