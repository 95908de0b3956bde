import type { Instant, Millis } from "../base/units.js";

/**
 * How well we ourselves do (Lifeguard, LHA-Probe): 0 is healthy; it rises when our probes fail
 * without nacks and when we have to refute, and falls with every probe that succeeds.
 */
export class Awareness {
  #score = 0;
  readonly #multiplier: number;
  readonly #onChange: ((score: number) => void) | undefined;

  /** The score stays below `multiplier`. */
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

  /** Stretches the probe interval, and nothing else. */
  scale(interval: Millis): Millis {
    return interval * (this.#score + 1);
  }
}

/**
 * Whether we are cut off ourselves. A member that hears no other member at all cannot tell whether they have
 * failed or its own network has; it can only wait. So it keeps its suspicions to itself, takes them back as
 * soon as it hears a member, and lets none run out before the longest time. Lifeguard takes that long anyway
 * when no member confirms, so the last survivor of a group finds the others' failure no later for it.
 *
 * Nothing of the kind is in Serf. Lifeguard's own measure of our health sees the same silence, but it only
 * stretches the probes that follow. Without {@link SwimConfig.isolation} the silence is only reported.
 */
export class Isolation {
  #heardAt: Instant = Number.NEGATIVE_INFINITY;
  /** The members that we began to suspect while we heard no member; each once at most. */
  #suspects: string[] = [];

  /** True if we heard no member since `instant`. */
  silentSince(instant: Instant): boolean {
    return this.#heardAt < instant;
  }

  noteSuspect(name: string): void {
    this.#suspects.push(name);
  }

  /** A member is heard: gives the members that we had no reason to suspect. */
  end(now: Instant): readonly string[] {
    this.#heardAt = now;
    const suspects = this.#suspects;
    if (suspects.length > 0) this.#suspects = [];
    return suspects;
  }
}
