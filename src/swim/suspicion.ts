import type { Instant, Millis } from "../base/units.js";

/** The shortest and the longest time to refute. */
export interface SuspicionBounds {
  readonly min: Millis;
  readonly max: Millis;
  /** How many confirmations bring it down to {@link min}. */
  readonly expected: number;
}

/**
 * How long a suspect has to refute before it is declared dead.
 *
 * The timeout starts at `max` and falls to `min` with the logarithm of the confirmations, so the
 * first few count most (Lifeguard, LHA-Suspicion). Whole milliseconds, as in memberlist.
 */
export function suspicionTimeout(confirmations: number, bounds: SuspicionBounds): Millis {
  const { min, max, expected } = bounds;
  if (expected < 1) return min;
  const progress = Math.log(confirmations + 1) / Math.log(expected + 1);
  return Math.max(min, Math.floor(max - progress * (max - min)));
}

/** Accusers of one suspect that are remembered, also those that no confirmation is hoped for from. */
const maxAccusers = 16;

/** One running suspicion: its accusers and when it ends. */
export class Suspicion {
  /** How many independent members agree with the first accuser; at most `bounds.expected`. */
  confirmations = 0;

  /** True if we began it while we heard no member: it is not told, and over as soon as we hear one. */
  readonly unheard: boolean;

  readonly #start: Instant;
  readonly #bounds: SuspicionBounds;
  /** The first one does not count as a confirmation. At most {@link maxAccusers}. */
  readonly #accusers: Set<string>;
  #notBefore: Instant = Number.NEGATIVE_INFINITY;

  constructor(now: Instant, accuser: string, bounds: SuspicionBounds, unheard = false) {
    this.unheard = unheard;
    this.#start = now;
    this.#bounds = bounds;
    this.#accusers = new Set([accuser]);
  }

  /** Those that are remembered. */
  get accusers(): Iterable<string> {
    return this.#accusers;
  }

  /** How many of these agree with the first one; more than `confirmations`, if few are hoped for. */
  get agreeing(): number {
    return this.#accusers.size - 1;
  }

  /** How many accuse, other than `name`. */
  accusersBesides(name: string): number {
    return this.#accusers.size - (this.#accusers.has(name) ? 1 : 0);
  }

  /** When the suspect is dead unless it refuted; may lie in the past after a confirmation. */
  get deadline(): Instant {
    const timeout = suspicionTimeout(this.confirmations, this.#bounds);
    return Math.max(this.#start + timeout, this.#notBefore);
  }

  /** When it ends if no member confirms. */
  get latest(): Instant {
    return this.#start + suspicionTimeout(0, this.#bounds);
  }

  /** True if it ends before all the confirmations that were hoped for came. */
  get degraded(): boolean {
    return this.confirmations < this.#bounds.expected;
  }

  /** Keeps the suspicion open until `instant`. Only the first call counts, so that it always ends. */
  postponeOnce(instant: Instant): void {
    if (!Number.isFinite(this.#notBefore)) this.#notBefore = instant;
  }

  /** True if that is news; only news is gossiped on. */
  confirm(accuser: string): boolean {
    if (this.#accusers.has(accuser)) return false;
    if (this.#accusers.size < maxAccusers) this.#accusers.add(accuser);
    if (!this.degraded) return false;
    this.confirmations += 1;
    return true;
  }
}

/** What one member has found out itself about a suspect, and what it heard of others. */
export interface CrashEvidence {
  /** Rounds since our own accusation in which a connection was refused and no ping was answered. */
  readonly rounds: number;
  /** Members other than us that accuse it, whatever their reason. */
  readonly accusers: number;
}

/** The members that could confirm a suspicion. */
export interface Witnesses {
  /** Confirmations with which Lifeguard, too, comes to its shortest time: the multiplier less two. */
  readonly hoped: number;
  /** Members that are here besides us and the suspect. */
  readonly available: number;
}

/** So long a suspect can hear of the accusation, and we of its refutation, before there is a verdict. */
const leastRounds = 2;

/** Time replaces a missing witness: a process that restarts is back by then. */
const roundsForWitness = 2;

/**
 * Whether a suspect is dead without a doubt that waiting could clear up.
 *
 * As many others must accuse it as Lifeguard hopes for, on their own ways through the network. A group
 * of two or three has not so many: then what is left is to look longer. That finds out a restart, but
 * not that it is only our way that is wrong, as with a firewall between us two; in so small a group,
 * memberlist declares a member dead on one word as well.
 */
export function isConclusive({ accusers, rounds }: CrashEvidence, witnesses: Witnesses): boolean {
  const { available, hoped } = witnesses;
  const possible = Math.max(0, Math.min(hoped, available));
  return accusers >= possible && rounds >= leastRounds + roundsForWitness * (hoped - possible);
}
