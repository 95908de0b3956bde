import { type Millis, seconds } from "../../../base/units.ts";
import type { Batch, ChangeDelivery } from "../delivery.ts";
import type { Handler } from "../handler.ts";

/** The limit that follows from a handler's last large batch. */
interface Estimate {
  readonly limit: number;
  readonly isFromSuccess: boolean;
}

/** The limit of a script whose speed is unknown, and the lowest limit. */
const minBatchSize = 64;

/** How long a batch should take. */
const targetDuration: Millis = seconds(5);

/** A batch is doubled if it takes less than this, and less than this share of the timeout. */
const growthThreshold = { duration: seconds(10), timeoutShare: 1 / 4 } as const;

/**
 * Limits how many of a pool's joins a script gets at once. A run that timed out would have added
 * servers that nobody knows of, and a long one delays the departures.
 */
export class JoinBatchSizer {
  readonly #estimates = new WeakMap<Handler, Estimate>();
  /** Each handler's smallest batch that succeeded. Its duration bounds the script's fixed cost. */
  readonly #smallestRuns = new WeakMap<Handler, { size: number; duration: Millis }>();
  readonly #doublesBelow: Millis;

  /** A timeout of 0 means that there is none. */
  constructor(handlerTimeout: Millis) {
    const { duration, timeoutShare } = growthThreshold;
    this.#doublesBelow =
      handlerTimeout > 0 ? Math.min(duration, handlerTimeout * timeoutShare) : duration;
  }

  /** Returns the maximum size of the batch that starts with a join. */
  getLimit({ handler, state }: ChangeDelivery): number {
    const estimate = this.#estimates.get(handler);
    if (estimate === undefined) return minBatchSize;
    // A script that has failed at once may take much longer when it has been repaired.
    if (state === "failed" && !estimate.isFromSuccess) return minBatchSize;
    return estimate.limit;
  }

  recordRun(batch: Batch, duration: Millis, isOk: boolean): void {
    const [{ handler, type }] = batch;
    if (type !== "join") return;
    const smallest = this.#smallestRuns.get(handler);
    // A small batch says little about the time per server.
    if (batch.length < minBatchSize) {
      const isSmallest = smallest === undefined || batch.length <= smallest.size;
      if (isOk && isSmallest) this.#smallestRuns.set(handler, { size: batch.length, duration });
      return;
    }

    const proportional = Math.floor((batch.length * targetDuration) / (duration + 1));
    // Many scripts spend their time on the reload, however many servers they get. One that spends it
    // on the servers gains little from a larger batch, which could outlast a server's drain.
    const growsWithSize = smallest !== undefined && duration > 2 * smallest.duration;
    const atLeast =
      duration < this.#doublesBelow && !growsWithSize ? 2 * batch.length : minBatchSize;
    this.#estimates.set(handler, { limit: Math.max(atLeast, proportional), isFromSuccess: isOk });
  }
}
