import type { LamportTime } from "../wire/serf-messages.ts";

/**
 * A Lamport clock. Each node has one for membership, one for user events and one for queries. Local
 * messages are stamped with {@link time} and then witnessed like any other.
 *
 * The clock saturates at 2^53 - 1 instead of wrapping, which only a forged message can cause. All
 * later local messages then carry the same time.
 */
export class LamportClock {
  #time: LamportTime = 1;

  /** The time to assign to the next local message. */
  get time(): LamportTime {
    return this.#time;
  }

  /** Advances the clock past `seen`. */
  witness(seen: LamportTime): void {
    if (seen >= this.#time) this.#time = nextLamportTime(seen);
  }
}

/** Returns the Lamport time after `time`, saturating at the maximum. */
export function nextLamportTime(time: LamportTime): LamportTime {
  return Math.min(time + 1, Number.MAX_SAFE_INTEGER);
}
