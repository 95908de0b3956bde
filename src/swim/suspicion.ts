import type { CancelTimer } from "../base/time/timers.ts";
import type { Instant, Millis } from "../base/units.ts";

/**
 * The minimum and maximum suspicion timeout, and the number of confirmations that reduce it to the
 * minimum.
 */
export interface SuspicionBounds {
  readonly min: Millis;
  readonly max: Millis;
  /** Number of confirmations that reduce the timeout to {@link min}. */
  readonly expected: number;
}

/**
 * Returns how long a suspect has to refute before it is declared dead.
 *
 * The timeout starts at `max` and decays logarithmically to `min` as independent confirmations
 * arrive, so the first few count most (Lifeguard, LHA-Suspicion). It is rounded down to whole
 * milliseconds, as in memberlist.
 */
export function computeSuspicionTimeout(confirmations: number, bounds: SuspicionBounds): Millis {
  const { min, max, expected } = bounds;
  if (expected < 1) return min;
  const progress = Math.log(confirmations + 1) / Math.log(expected + 1);
  return Math.max(min, Math.floor(max - progress * (max - min)));
}

/**
 * Maximum number of accusers recorded per suspicion, including those beyond the expected
 * confirmations.
 */
const maxAccusers = 16;

/** An active suspicion, with its accusers and deadline. */
export class Suspicion {
  /** Number of independent confirmations, capped at `bounds.expected`. */
  confirmations = 0;

  /**
   * Whether the suspicion was raised while the local node was isolated. If so, it is not gossiped
   * and is withdrawn on the first contact.
   */
  readonly whileIsolated: boolean;

  /** Cancels the pending timeout. It must be called when the suspicion ends. */
  cancelTimeout: CancelTimer = () => {};

  readonly #start: Instant;
  readonly #bounds: SuspicionBounds;
  /** Bounded by {@link maxAccusers}. The first accuser does not count as a confirmation. */
  readonly #accusers: Set<string>;
  #notBefore: Instant = Number.NEGATIVE_INFINITY;

  constructor(now: Instant, accuser: string, bounds: SuspicionBounds, whileIsolated = false) {
    this.whileIsolated = whileIsolated;
    this.#start = now;
    this.#bounds = bounds;
    this.#accusers = new Set([accuser]);
  }

  /** Names of the recorded accusers. */
  get accusers(): Iterable<string> {
    return this.#accusers;
  }

  /**
   * Number of accusers other than the first. Unlike `confirmations`, it is not capped at the
   * expected number.
   */
  get totalConfirmations(): number {
    return this.#accusers.size - 1;
  }

  /**
   * Time at which the suspect is declared dead unless it refutes. A confirmation may move it into
   * the past.
   */
  get deadline(): Instant {
    const timeout = computeSuspicionTimeout(this.confirmations, this.#bounds);
    return Math.max(this.#start + timeout, this.#notBefore);
  }

  /** The deadline that applies if no confirmations arrive. */
  get maxDeadline(): Instant {
    return this.#start + computeSuspicionTimeout(0, this.#bounds);
  }

  /** Whether fewer confirmations than expected have arrived. */
  get degraded(): boolean {
    return this.confirmations < this.#bounds.expected;
  }

  /**
   * Extends the deadline to at least `instant`. Later calls have no effect, so a suspicion cannot
   * be postponed indefinitely.
   */
  postponeOnce(instant: Instant): void {
    if (!Number.isFinite(this.#notBefore)) this.#notBefore = instant;
  }

  /**
   * Records a confirmation. Returns true if it shortened the timeout, in which case it should be
   * rebroadcast.
   */
  confirm(accuser: string): boolean {
    if (this.#accusers.has(accuser)) return false;
    if (this.#accusers.size < maxAccusers) this.#accusers.add(accuser);
    if (!this.degraded) return false;
    this.confirmations += 1;
    return true;
  }
}
