import { type TimerCallback, TimerQueue, type TimerScheduler } from "../../base/time/timers.js";
import { type Instant, maxTimerDelay } from "../../base/units.js";
import type { LoadBalancerDeps } from "../host.js";

/** A deadline that never arrives. */
export const noDeadline: Instant = Number.POSITIVE_INFINITY;

type SchedulerHost = Pick<LoadBalancerDeps, "after" | "now">;

/** A recurring job that computes its own next due time. */
interface PeriodicJob {
  due(now: Instant): Instant;
  run(now: Instant): void;
}

/** Multiplexes a balancer's periodic jobs, one-shot timers and waiters onto a single host timer. */
export class Scheduler implements TimerScheduler {
  isStopped = false;
  readonly #host: SchedulerHost;
  readonly #timers = new TimerQueue();
  readonly #jobs: PeriodicJob[] = [];
  /** Pending `waitUntil` calls, at most one per external caller. */
  readonly #waiters = new Set<{ isDone(): boolean; resolve(): void }>();
  #cancelTimer: () => void = () => {};
  /** The deadline of the host timer, while one is set. */
  #armedFor: Instant | undefined;

  constructor(host: SchedulerHost) {
    this.#host = host;
  }

  /** Adds a job. Jobs that are due at the same time run in the order in which they were added. */
  add(job: PeriodicJob): void {
    this.#jobs.push(job);
  }

  at(when: Instant, run: TimerCallback): void {
    this.#timers.at(when, run);
    this.reschedule();
  }

  /** Resolves when `predicate` is true after an input has been handled, or at `deadline`. */
  waitUntil(deadline: Instant, predicate: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.add({ isDone: () => this.#host.now() >= deadline || predicate(), resolve });
      this.at(deadline, () => {});
    });
  }

  /**
   * Resolves the waiters that are done and sets the timer for the earliest deadline. Must be called
   * after every input.
   */
  reschedule(): void {
    for (const waiter of this.#waiters) {
      if (!waiter.isDone()) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
    if (this.isStopped) return;
    const now = this.#host.now();
    const due = this.#jobs.map((job) => job.due(now));
    const deadline = Math.min(...due, this.#timers.deadline() ?? noDeadline);
    // An overdue timer is kept, because a steady stream of inputs could otherwise postpone it forever.
    if (this.#armedFor !== undefined && this.#armedFor < now && deadline <= now) return;
    this.#cancelTimer();
    this.#armedFor = Math.max(now, deadline);
    const delay = deadline - now;
    this.#cancelTimer = this.#host.after(Math.min(Math.max(0, delay), maxTimerDelay), () =>
      this.#onTimer(),
    );
  }

  stop(): void {
    this.isStopped = true;
    this.#cancelTimer();
  }

  #onTimer(): void {
    this.#armedFor = undefined;
    if (this.isStopped) return;
    const now = this.#host.now();
    this.#timers.runDue(now);
    for (const job of this.#jobs) if (job.due(now) <= now) job.run(now);
    this.reschedule();
  }
}
