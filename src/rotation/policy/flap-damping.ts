import { setLruEntry } from "../../base/collections.ts";
import * as json from "../../base/json/json-schema.ts";
import { sortEntriesByKey } from "../../base/text/compare-strings.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { FlapDampingConfig } from "../config/config.ts";
import type { DampedMember } from "./decision.ts";
import { parseSavedList, savedDuration } from "./saved-state.ts";

interface Penalty {
  readonly value: number;
  /** Time at which `value` was computed. The penalty decays from this time. */
  readonly at: Instant;
  /** Time until which the member is suppressed. It is in the past if the member is not. */
  readonly until: Instant;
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
    const duration = isSuppressed || value >= config.suppress ? getDecayTime(config, value) : 0;
    setLruEntry(this.#penalties, node, { value, at: now, until: now + duration }, maxMembers);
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
      left: Math.max(0, penalty.until - now),
    }));
  }

  /** Restores the output of {@link serialize}, skipping invalid entries. */
  restore(now: Instant, elapsed: Millis, saved: unknown): void {
    const config = this.#config;
    if (config === undefined) return;
    const savedPenalty = json.object({
      node: json.string,
      penalty: json.number.refine((value) => value >= 0 && value <= config.ceiling),
      left: savedDuration.refine((left) => left <= getDecayTime(config, config.ceiling)),
    });
    const at = now - elapsed;
    for (const { node, penalty, left } of parseSavedList(saved, savedPenalty, maxMembers))
      this.#penalties.set(node, { value: penalty, at, until: at + left });
  }

  #decayedPenalty(now: Instant, penalty: Penalty | undefined): number {
    if (penalty === undefined || this.#config === undefined) return 0;
    return penalty.value * 2 ** -((now - penalty.at) / this.#config.halfLife);
  }
}

/** Returns the time that `penalty` takes to decay to the reuse threshold. */
function getDecayTime({ halfLife, reuse }: FlapDampingConfig, penalty: number): Millis {
  return penalty <= reuse ? 0 : Math.ceil(halfLife * Math.log2(penalty / reuse));
}
