import type { StructuredLogger } from "../../base/log.ts";
import { formatDuration } from "../../base/time/duration.ts";
import { type Instant, type Millis, minutes, seconds } from "../../base/units.ts";
import {
  type Starvation,
  starvationSummary,
  suggestMoreResources,
} from "../../observe/starvation.ts";
import type { Stall } from "./event-loop-monitor.ts";

/** Stalls are ignored for this long, because an application often takes all CPU time as it starts. */
const startupGrace: Millis = seconds(15);

/** A CPU quota causes shorter stalls even if the agent gets its share, and they fail no probe. */
const minStallLength: Millis = seconds(1);

/** Stalls that are closer together than this count as one, because they have the same cause. */
const minStallGap: Millis = seconds(5);

/** The agent is starved if it has this many stalls within {@link stallWindow}. */
const minStalls = 3;

const stallWindow: Millis = minutes(2);

/** Minimum interval between warnings, and how long the last starvation is reported. */
const reportPeriod: Millis = minutes(10);

interface StarvationDetectorDeps {
  readonly log: StructuredLogger;
  readonly now: () => Instant;
  /** Whether the agent supervises an application, whose priority the operator could lower. */
  readonly hasApplication: boolean;
}

/** Warns if the agent's stalls recur, which usually means that it gets too little CPU time or memory. */
export class StarvationDetector {
  readonly #deps: StarvationDetectorDeps;
  /** The recent stalls and their ends. {@link minStallGap} limits them to 24. */
  #stalls: readonly { readonly at: Instant; readonly took: Millis }[] = [];
  #ignoreUntil: Instant;
  #warnedAt: Instant = Number.NEGATIVE_INFINITY;
  #latest: { readonly at: Instant; readonly longest: Millis } | undefined;

  constructor(deps: StarvationDetectorDeps) {
    this.#deps = deps;
    this.#ignoreUntil = deps.now() + startupGrace;
  }

  /** The latest starvation, or undefined if there was none in the last ten minutes. */
  get recent(): Starvation | undefined {
    if (this.#latest === undefined) return undefined;
    const ageMillis = Math.round(this.#deps.now() - this.#latest.at);
    if (ageMillis >= reportPeriod) return undefined;
    return { ageMillis, longestStallMillis: this.#latest.longest };
  }

  /** Records a stall that has just ended. */
  recordStall({ how, took }: Stall): void {
    const { hasApplication, log, now } = this.#deps;
    const at = now();
    // A busy process did get the CPU, and a clock jump says nothing about it.
    if (how !== "paused" || took < minStallLength || at < this.#ignoreUntil) return;
    this.#ignoreUntil = at + minStallGap;
    this.#stalls = [...this.#stalls.filter((stall) => at - stall.at < stallWindow), { at, took }];
    if (this.#stalls.length < minStalls) return;
    const longest = Math.max(...this.#stalls.map((stall) => stall.took));
    this.#latest = { at, longest };
    if (at - this.#warnedAt < reportPeriod) return;
    this.#warnedAt = at;
    const fields = { longest: formatDuration(longest), fix: suggestMoreResources(hasApplication) };
    log.warn(fields, starvationSummary);
  }
}
