import { type TimerCallback, TimerQueue, type TimerScheduler } from "../../base/time/timers.ts";
import { type Instant, type Millis, maxTimerDelay } from "../../base/units.ts";
import type { LoadBalancerDeps } from "../host.ts";

/** A deadline that never arrives. */
export const noDeadline: Instant = Number.POSITIVE_INFINITY;

/**
 * After this long, the next job waits for a turn of the event loop. Each job of a large pool is slow,
 * and together they would delay the agent's acks beyond the probe timeout.
 */
const maxBusyTime: Millis = 50;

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
    const now = this.#host.now();
    const dueAt = this.#armedFor ?? now;
    this.#armedFor = undefined;
    if (this.isStopped) return;
    this.#timers.runDue(now);
    // A late timer may directly follow other slow work, such as the decision for a new view.
    this.#runJobs(this.#jobs, now, this.#host.now() - dueAt);
  }

  /** After a yield, the remaining jobs continue, so that one that is always due cannot starve them. */
  #runJobs(jobs: readonly PeriodicJob[], now: Instant, alreadyBusy: Millis): void {
    if (this.isStopped) return;
    let busy = alreadyBusy;
    for (const [index, job] of jobs.entries()) {
      if (job.due(now) > now) continue;
      if (busy > maxBusyTime) {
        this.#host.after(0, () => this.#runJobs(jobs.slice(index), this.#host.now(), 0));
        return;
      }
      job.run(now);
      busy = this.#host.now() - now;
    }
    this.reschedule();
  }
}
