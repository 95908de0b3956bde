import type { Millis } from "../base/units.ts";

/**
 * Lifeguard's local health score (LHA-Probe), where 0 is healthy. The score rises when a probe
 * fails without nacks or when the node has to refute, and falls with each successful probe.
 */
export class Awareness {
  #score = 0;
  readonly #multiplier: number;
  readonly #onChange: ((score: number) => void) | undefined;

  /** The score is capped at `multiplier - 1`. */
  constructor(multiplier: number, onChange?: (score: number) => void) {
    this.#multiplier = multiplier;
    this.#onChange = onChange;
  }

  get score(): number {
    return this.#score;
  }

  apply(delta: number): void {
    const before = this.#score;
    this.#score = Math.min(this.#multiplier - 1, Math.max(0, before + delta));
    if (this.#score !== before) this.#onChange?.(this.#score);
  }

  /** Scales the probe interval by the health score. No other timeout is scaled. */
  scale(interval: Millis): Millis {
    return interval * (this.#score + 1);
  }
}
