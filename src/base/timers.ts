import { EventQueue } from "./event-queue.js";
import type { Instant, Millis } from "./units.js";

/** What a timer runs; `now` is the instant the driver fed, at or after the one asked for. */
export type TimerCallback = (now: Instant) => void;

/**
 * Asks for a call at an instant. A timer is never cancelled: the callback looks at what it captured
 * and does nothing if it came too late.
 */
export interface Timers {
  at(when: Instant, run: TimerCallback): void;
}

/** Calls `run` again and again, each time `interval` after the last call; first `interval` after `now`. */
export function repeat(timers: Timers, now: Instant, interval: Millis, run: TimerCallback): void {
  const again = (then: Instant): void => {
    run(then);
    timers.at(then + interval, again);
  };
  timers.at(now + interval, again);
}

/** Timers of one member, earliest first; equal instants run in the order in which they were asked for. */
export class TimerQueue implements Timers {
  /** At most one entry per running suspicion, probe, exchange and periodic task. */
  readonly #queue = new EventQueue<TimerCallback>();

  get length(): number {
    return this.#queue.length;
  }

  at(when: Instant, run: TimerCallback): void {
    this.#queue.add(when, run);
  }

  /** When {@link runDue} has something to do next; undefined when nothing was asked for. */
  deadline(): Instant | undefined {
    return this.length === 0 ? undefined : this.#queue.nextAt;
  }

  /** Runs all that is due at `now`, also what these callbacks ask for up to `now`. */
  runDue(now: Instant): void {
    while (this.length > 0 && this.#queue.nextAt <= now) this.#queue.take()?.(now);
  }
}
