import type { Instant, Millis } from "../../../src/base/units.js";
import { RecordedLog } from "../../support/recorded-log.js";

interface Timer {
  readonly at: Instant;
  readonly order: number;
  readonly run: () => void;
}

/** A host with a virtual clock. Pending promises settle between timers. */
export class VirtualHost {
  readonly log = new RecordedLog();
  #now = 1_000_000;
  #order = 0;
  #timers: Timer[] = [];

  now(): Instant {
    return this.#now;
  }

  wallClock(): string {
    return new Date(1_700_000_000_000 + this.#now).toISOString();
  }

  after(delay: Millis, run: () => void): () => void {
    const timer = { at: this.#now + delay, order: this.#order++, run };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((one) => one !== timer);
    };
  }

  /** Simulates blocking CPU work by advancing the clock without running timers. */
  spend(span: Millis): void {
    this.#now += span;
  }

  /** Resolves after `delay` of virtual time. */
  sleep(delay: Millis): Promise<void> {
    return new Promise((resolve) => {
      this.after(delay, resolve);
    });
  }

  /** Advances the clock by `duration` and runs all timers that become due. */
  async advance(span: Millis): Promise<void> {
    const end = this.#now + span;
    await settled();
    for (;;) {
      const next = this.#timers
        .filter(({ at }) => at <= end)
        .toSorted((one, other) => one.at - other.at || one.order - other.order)[0];
      if (next === undefined) break;
      this.#timers = this.#timers.filter((one) => one !== next);
      this.#now = Math.max(this.#now, next.at);
      next.run();
      await settled();
    }
    this.#now = end;
    await settled();
  }

  /** Advances until `predicate` is true and returns the elapsed time. Throws after `limit`. */
  async until(what: string, isSo: () => boolean, limit: Millis = 120_000): Promise<Millis> {
    const begin = this.#now;
    await settled();
    while (!isSo()) {
      if (this.#now - begin > limit) throw new Error(`not within ${limit} virtual ms: ${what}`);
      await this.advance(5);
    }
    return this.#now - begin;
  }
}

/**
 * Waits until pending promises and file system requests have finished. Virtual time does not
 * advance during disk I/O.
 */
async function settled(): Promise<void> {
  do {
    await new Promise((resolve) => setImmediate(resolve));
  } while (process.getActiveResourcesInfo().some((name) => name.startsWith("FSReq")));
}
