import type { Instant, Millis } from "../../../src/base/units.ts";
import { RecordedLog } from "../recorded-log.ts";
import { flushPendingWork } from "../system/pending-io.ts";

interface Timer {
  readonly at: Instant;
  readonly order: number;
  readonly run: () => void;
}

/** A host with a virtual clock. Pending promises and disk I/O finish between timers. */
export class VirtualHost {
  readonly log = new RecordedLog();
  #now = 1_000_000;
  #order = 0;
  #timers: Timer[] = [];

  now(): Instant {
    return this.#now;
  }

  /** When the next timer is due, or Infinity if there is none. */
  get nextTimerAt(): Instant {
    return Math.min(...this.#timers.map(({ at }) => at));
  }

  wallClock(): string {
    return new Date(1_700_000_000_000 + this.#now).toISOString();
  }

  after(delay: Millis, run: () => void): () => void {
    const timer = { at: this.#now + delay, order: this.#order++, run };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((candidate) => candidate !== timer);
    };
  }

  /** Simulates blocking CPU work by advancing the clock without running timers. */
  spend(duration: Millis): void {
    this.#now += duration;
  }

  /** Resolves after `delay` of virtual time. */
  sleep(delay: Millis): Promise<void> {
    return new Promise((resolve) => {
      this.after(delay, resolve);
    });
  }

  /** Advances the clock by `duration` and runs all timers that become due. */
  async advance(duration: Millis): Promise<void> {
    const end = this.#now + duration;
    await flushPendingWork();
    for (;;) {
      const next = this.#timers
        .filter(({ at }) => at <= end)
        .toSorted((a, b) => a.at - b.at || a.order - b.order)[0];
      if (next === undefined) break;
      this.#timers = this.#timers.filter((timer) => timer !== next);
      this.#now = Math.max(this.#now, next.at);
      next.run();
      await flushPendingWork();
    }
    this.#now = end;
    await flushPendingWork();
  }

  /** Advances until `predicate` is true and returns the elapsed time. Throws after `limit`. */
  async until(
    description: string,
    predicate: () => boolean,
    limit: Millis = 120_000,
  ): Promise<Millis> {
    const startedAt = this.#now;
    await flushPendingWork();
    while (!predicate()) {
      if (this.#now - startedAt > limit)
        throw new Error(`not within ${limit} virtual ms: ${description}`);
      await this.advance(5);
    }
    return this.#now - startedAt;
  }
}
