import { DeadlineQueue } from "./deadline-queue.js";
import type { Instant, Millis } from "./units.js";

/**
 * A timer callback. `now` is the driver's current time, which is at or after the scheduled time.
 */
export type TimerCallback = (now: Instant) => void;

/**
 * Schedules callbacks. Timers cannot be cancelled, so a callback must check whether the state that
 * it was scheduled for is still current, and do nothing otherwise.
 */
export interface TimerScheduler {
  at(when: Instant, run: TimerCallback): void;
}

/**
 * Calls `run` every `interval`, measured from the previous call. The first call is at `now +
 * interval`.
 */
export function scheduleRepeating(
  timers: TimerScheduler,
  now: Instant,
  interval: Millis,
  run: TimerCallback,
): void {
  const tick = (firedAt: Instant): void => {
    run(firedAt);
    timers.at(firedAt + interval, tick);
  };
  timers.at(now + interval, tick);
}

/**
 * The timers of one node, ordered by due time. Timers with the same due time run in the order in
 * which they were scheduled.
 */
export class TimerQueue implements TimerScheduler {
  /** Holds at most one entry per active suspicion, probe, push/pull and periodic task. */
  readonly #queue = new DeadlineQueue<TimerCallback>();

  get length(): number {
    return this.#queue.length;
  }

  at(when: Instant, run: TimerCallback): void {
    this.#queue.add(when, run);
  }

  /** Returns the due time of the earliest timer, or undefined if none is scheduled. */
  deadline(): Instant | undefined {
    return this.length === 0 ? undefined : this.#queue.nextAt;
  }

  /**
   * Runs all timers that are due at `now`, including any that the callbacks schedule for `now` or
   * earlier.
   */
  runDue(now: Instant): void {
    while (this.length > 0 && this.#queue.nextAt <= now) this.#queue.pop()?.(now);
  }
}
