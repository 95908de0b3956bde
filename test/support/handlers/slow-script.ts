import { type RandomSource, randomIntBelow } from "../../../src/base/random.ts";
import type { Instant, Millis } from "../../../src/base/units.ts";
import type { SerfEvent } from "../../../src/serf/events.ts";
import { ModelScript } from "./model-script.ts";
import { VirtualHub } from "./virtual-hub.ts";

interface SlowScriptOptions {
  readonly filter: string;
  readonly random: RandomSource;
  /** Exclusive upper bound on the duration of a handler run. */
  readonly maxDuration: Millis;
  /** Percentage of runs that fail without side effects and are retried. */
  readonly failurePercent?: number;
}

/** Runs a {@link ModelScript} through the dispatcher, with random run durations in virtual time. */
export class SlowScript {
  readonly script: ModelScript;
  readonly #site: VirtualHub;

  constructor({ failurePercent = 0, filter, maxDuration, random }: SlowScriptOptions) {
    this.script = new ModelScript(filter);
    this.#site = new VirtualHub([`${failurePercent > 0 ? "retry:" : ""}${filter}=model`]);
    this.#site.script = (_line, _script, event) => ({
      takes: randomIntBelow(random, maxDuration),
      result: randomIntBelow(random, 100) < failurePercent ? "failed" : "ok",
      onExit: (isOk) => isOk && "members" in event && this.script.run(event),
    });
  }

  /** Number of times that queued events were coalesced. */
  get merged(): number {
    return this.#site.hub.counters.merged;
  }

  enqueue(events: readonly SerfEvent[]): void {
    for (const event of events) this.#site.hub.dispatch(event);
  }

  /** Advances virtual time to `now`. */
  async runUntil(now: Instant): Promise<void> {
    await this.#site.advance(now - this.#site.now);
  }

  /** Advances virtual time until the script is idle. */
  async finish(): Promise<void> {
    await this.#site.advance(3_600_000);
  }
}
