import { type Millis, seconds } from "../../../base/units.js";
import type { Batch } from "../delivery.js";
import type { Handler } from "../handler.js";

/** The limit of a script whose speed is unknown, and the lowest limit. */
const minBatchSize = 64;

/** How long a batch should take. */
const targetDuration: Millis = seconds(5);

/**
 * Limits how many of a pool's joins a script gets at once. A run that timed out would have added
 * servers that nobody knows of, and a long one delays the departures.
 */
export class JoinBatchSizer {
  readonly #limits = new WeakMap<Handler, number>();

  getLimit(handler: Handler): number {
    return this.#limits.get(handler) ?? minBatchSize;
  }

  recordRun(batch: Batch, duration: Millis): void {
    const [{ handler, type }] = batch;
    // A small batch says little about the time per server.
    if (type !== "join" || batch.length < minBatchSize) return;
    const proportional = Math.floor((batch.length * targetDuration) / (duration + 1));
    this.#limits.set(handler, Math.max(minBatchSize, proportional));
  }
}
