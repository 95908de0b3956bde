import { type TimerCallback, TimerQueue, type Timers } from "../../base/timers.js";
import { type Instant, longestTimer } from "../../base/units.js";
import type { LbHost } from "../host.js";

/** Later than any instant. */
export const never: Instant = Number.POSITIVE_INFINITY;

type AgendaHost = Pick<LbHost, "after" | "now">;

/** Something that a balancer does again and again, and that knows itself when. */
interface Duty {
  due(now: Instant): Instant;
  run(now: Instant): void;
}

/** The one timer of a balancer, and all that waits for it. */
export class Agenda implements Timers {
  isStopped = false;
  readonly #host: AgendaHost;
  readonly #timers = new TimerQueue();
  readonly #duties: Duty[] = [];
  /** At most one per call from outside. */
  readonly #waits = new Set<{ isOver(): boolean; goOn(): void }>();
  #takeOff: () => void = () => {};

  constructor(host: AgendaHost) {
    this.#host = host;
  }

  /** Duties that are due together run in the order in which they were added. */
  add(duty: Duty): void {
    this.#duties.push(duty);
  }

  at(when: Instant, run: TimerCallback): void {
    this.#timers.at(when, run);
    this.arm();
  }

  /** Resolves when an input leaves `isSo` true, at the latest at `end`. */
  until(end: Instant, isSo: () => boolean): Promise<void> {
    return new Promise((goOn) => {
      this.#waits.add({ isOver: () => this.#host.now() >= end || isSo(), goOn });
      this.at(end, () => {});
    });
  }

  /** Ends every input: callers whose wait is over go on, and the timer is set for what is due first. */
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
    this.#takeOff = this.#host.after(Math.min(Math.max(0, delay), longestTimer), () =>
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
