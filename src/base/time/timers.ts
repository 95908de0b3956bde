import type { Instant, Millis } from "../units.ts";
import { DeadlineQueue } from "./deadline-queue.ts";

/**
 * A timer callback. `now` is the driver's current time, which is at or after the scheduled time.
 */
export type TimerCallback = (now: Instant) => void;

/**
 * Schedules callbacks. These timers cannot be cancelled, so a callback must check whether the state
 * that it was scheduled for is still current, and do nothing otherwise.
 */
export interface TimerScheduler {
  at(when: Instant, run: TimerCallback): void;
}

/** Cancels a timer. It does nothing if the timer has fired or was cancelled before. */
export type CancelTimer = () => void;

export interface CancellableTimerScheduler extends TimerScheduler {
  /**
   * Schedules a timeout for an operation that may finish long before the timeout expires.
   * Cancelling the timer releases the callback and everything that it references.
   */
  cancellableAt(when: Instant, run: TimerCallback): CancelTimer;
}

/** A queued timer whose callback is removed when it fires or is cancelled. */
interface CancellableTimer {
  run: TimerCallback | undefined;
}

/** Number of cancelled timers that the queue may hold in addition to one per active timer. */
const cancelledTimerAllowance = 16;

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
export class TimerQueue implements CancellableTimerScheduler {
  /**
   * Holds a few entries per active suspicion, probe, stream, query and periodic task. Cancelled
   * timers are removed in batches, when they exceed {@link cancelledTimerAllowance}.
   */
  readonly #queue = new DeadlineQueue<TimerCallback | CancellableTimer>();
  #cancelledCount = 0;

  /** Number of queued timers, including cancelled ones that have not been removed yet. */
  get length(): number {
    return this.#queue.length;
  }

  at(when: Instant, run: TimerCallback): void {
    this.#queue.add(when, run);
  }

  cancellableAt(when: Instant, run: TimerCallback): CancelTimer {
    const timer = { run };
    this.#queue.add(when, timer);
    return () => this.#cancel(timer);
  }

  /**
   * Returns the due time of the earliest timer, or undefined if none is scheduled. It may belong to
   * a cancelled timer, in which case {@link runDue} only removes that timer.
   */
  deadline(): Instant | undefined {
    return this.length === 0 ? undefined : this.#queue.nextAt;
  }

  /**
   * Runs all timers that are due at `now`, including any that the callbacks schedule for `now` or
   * earlier.
   */
  runDue(now: Instant): void {
    while (this.length > 0 && this.#queue.nextAt <= now) {
      const timer = this.#queue.pop();
      if (typeof timer === "function") timer(now);
      else if (timer !== undefined) this.#runCancellable(now, timer);
    }
  }

  #runCancellable(now: Instant, timer: CancellableTimer): void {
    const { run } = timer;
    timer.run = undefined;
    if (run === undefined) this.#cancelledCount -= 1;
    else run(now);
  }

  #cancel(timer: CancellableTimer): void {
    if (timer.run === undefined) return;
    timer.run = undefined;
    this.#cancelledCount += 1;
    const activeCount = this.length - this.#cancelledCount;
    if (this.#cancelledCount <= activeCount + cancelledTimerAllowance) return;
    this.#queue.retain((queued) => typeof queued === "function" || queued.run !== undefined);
    this.#cancelledCount = 0;
  }
}
