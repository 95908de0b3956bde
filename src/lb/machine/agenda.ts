import { type TimerCallback, TimerQueue, type Timers } from "../../base/timers.js";
import { type Instant, maxTimerDelay } from "../../base/units.js";
import type { LbHost } from "../host.js";

/** A deadline that never arrives. */
export const never: Instant = Number.POSITIVE_INFINITY;

type AgendaHost = Pick<LbHost, "after" | "now">;

/** A recurring job that computes its own next due time. */
interface Duty {
  due(now: Instant): Instant;
  run(now: Instant): void;
}

/** Multiplexes a balancer's periodic jobs, one-shot timers and waiters onto a single host timer. */
export class Agenda implements Timers {
  isStopped = false;
  readonly #host: AgendaHost;
  readonly #timers = new TimerQueue();
  readonly #duties: Duty[] = [];
  /** Pending `waitUntil` calls, at most one per external caller. */
  readonly #waits = new Set<{ isOver(): boolean; goOn(): void }>();
  #takeOff: () => void = () => {};

  constructor(host: AgendaHost) {
    this.#host = host;
  }

  /** Adds a job. Jobs that are due at the same time run in the order in which they were added. */
  add(duty: Duty): void {
    this.#duties.push(duty);
  }

  at(when: Instant, run: TimerCallback): void {
    this.#timers.at(when, run);
    this.arm();
  }

  /** Resolves when `predicate` is true after an input has been handled, or at `deadline`. */
  until(end: Instant, isSo: () => boolean): Promise<void> {
    return new Promise((goOn) => {
      this.#waits.add({ isOver: () => this.#host.now() >= end || isSo(), goOn });
      this.at(end, () => {});
    });
  }

  /**
   * Resolves the waiters that are done and sets the timer for the earliest deadline. Must be called
   * after every input.
   */
  arm(): void {
    for (const wait of this.#waits) {
      if (!wait.isOver()) continue;
      this.#waits.delete(wait);
      wait.goOn();
    }
    this.#takeOff();
    if (this.isStopped) return;
    const now = this.#host.now();
    const due = this.#duties.map((duty) => duty.due(now));
    const delay = Math.min(...due, this.#timers.deadline() ?? never) - now;
    this.#takeOff = this.#host.after(Math.min(Math.max(0, delay), maxTimerDelay), () =>
      this.#wake(),
    );
  }

  stop(): void {
    this.isStopped = true;
    this.#takeOff();
  }

  #wake(): void {
    if (this.isStopped) return;
    const now = this.#host.now();
    this.#timers.runDue(now);
    for (const duty of this.#duties) if (duty.due(now) <= now) duty.run(now);
    this.arm();
  }
}
