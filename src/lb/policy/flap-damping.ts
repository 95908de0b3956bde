import { setLruEntry } from "../../base/collections.js";
import { asNumberInRange } from "../../base/json/json-object.js";
import { sortEntriesByKey } from "../../base/text/compare-strings.js";
import type { Instant, Millis } from "../../base/units.js";
import type { FlapDampingConfig } from "../config/config.js";
import type { DampedMember } from "./decision.js";
import { parseSavedObjectList } from "./saved-state.js";

interface Penalty {
  readonly value: number;
  /** Time at which `value` was computed. The penalty decays from this time. */
  readonly at: Instant;
  /** Time until which the member is suppressed, or undefined if it is not. */
  readonly until: Instant | undefined;
}

/** Maximum number of penalties to track. The least recently updated is evicted first. */
const maxMembers = 4_096;

/** Penalties below this value are discarded. */
const minPenalty = 0.05;

/**
 * Suppresses flapping members with an exponentially decaying penalty, like BGP route flap damping.
 */
export class FlapDamping {
  readonly #config: FlapDampingConfig | undefined;
  /** Penalties ordered by most recent failure, at most {@link maxMembers}. */
  readonly #penalties = new Map<string, Penalty>();

  constructor(config: FlapDampingConfig | undefined) {
    this.#config = config;
  }

  /** Adds a penalty for an unplanned failure of `node`. */
  recordFlap(now: Instant, node: string): void {
    const config = this.#config;
    if (config === undefined) return;
    const before = this.#penalties.get(node);
    const value = Math.min(config.ceiling, this.#decayedPenalty(now, before) + 1);
    const isSuppressed = this.suppressedUntil(now, node) !== undefined;
    const until =
      isSuppressed || value >= config.suppress
        ? now + this.#decayTime(value, config.reuse)
        : undefined;
    setLruEntry(this.#penalties, node, { value, at: now, until }, maxMembers);
  }

  /** Returns the time until which `node` is suppressed, or undefined if it is not. */
  suppressedUntil(now: Instant, node: string): Instant | undefined {
    const until = this.#penalties.get(node)?.until;
    return until !== undefined && now < until ? until : undefined;
  }

  /** Clears the penalty of `node`. Returns true if it had one. */
  clearPenalty(node: string): boolean {
    return this.#penalties.delete(node);
  }

  /** Returns the members that have a penalty, sorted by name, and discards negligible penalties. */
  penalizedMembers(now: Instant): readonly DampedMember[] {
    const members: DampedMember[] = [];
    for (const [node, penalty] of sortEntriesByKey(this.#penalties)) {
      const decayed = this.#decayedPenalty(now, penalty);
      const until = this.suppressedUntil(now, node);
      if (decayed < minPenalty && until === undefined) this.#penalties.delete(node);
      else members.push({ node, penalty: decayed, until });
    }
    return members;
  }

  serialize(now: Instant): unknown {
    return Array.from(this.#penalties, ([node, penalty]) => ({
      node,
      penalty: this.#decayedPenalty(now, penalty),
      left: penalty.until === undefined ? 0 : Math.max(0, penalty.until - now),
    }));
  }

  /** Restores the output of {@link serialize}, skipping invalid entries. */
  restore(now: Instant, elapsed: Millis, saved: unknown): void {
    const config = this.#config;
    if (config === undefined) return;
    for (const item of parseSavedObjectList(saved, maxMembers)) {
      if (typeof item.node !== "string") continue;
      const value = asNumberInRange(item.penalty, 0, config.ceiling);
      const remaining = asNumberInRange(
        item.left,
        0,
        this.#decayTime(config.ceiling, config.reuse),
      );
      if (value === undefined || remaining === undefined) continue;
      const until = remaining > elapsed ? now + remaining - elapsed : undefined;
      this.#penalties.set(item.node, { value, at: now - elapsed, until });
    }
  }

  #decayedPenalty(now: Instant, penalty: Penalty | undefined): number {
    if (penalty === undefined || this.#config === undefined) return 0;
    return penalty.value * 2 ** -((now - penalty.at) / this.#config.halfLife);
  }

  #decayTime(from: number, to: number): Millis {
    if (this.#config === undefined || from <= to) return 0;
    return Math.ceil(this.#config.halfLife * Math.log2(from / to));
  }
}
