import type { Timers } from "../base/timers.js";
import type { Instant, Millis } from "../base/units.js";
import type { UserEvent } from "./events.js";

/** Until when changes are collected. */
export interface CoalescePeriods {
  /** At most so long after the first; 0 collects nothing. */
  readonly coalesce: Millis;
  /** At most so long after the last. */
  readonly quiescent: Millis;
}

/** The window in which changes are collected, so that many of them make one event. */
export class CoalesceWindow {
  readonly #timers: Timers;
  readonly #periods: CoalescePeriods;
  readonly #flush: (now: Instant) => void;
  /** The end of the open window; undefined if nothing was collected. */
  #endsAt: Instant | undefined;
  #quietAt: Instant = 0;
  /** One timer waits at a time; it looks again when it finds that it came too early. */
  #armed = false;

  constructor(timers: Timers, periods: CoalescePeriods, flush: (now: Instant) => void) {
    this.#timers = timers;
    this.#periods = periods;
    this.#flush = flush;
  }

  /** Something was collected. */
  extend(now: Instant): void {
    this.#endsAt ??= now + this.#periods.coalesce;
    this.#quietAt = now + this.#periods.quiescent;
    if (this.#periods.coalesce === 0) this.close(now);
    else if (!this.#armed) this.#arm();
  }

  /** Tells what was collected without waiting any longer. */
  close(now: Instant): void {
    if (this.#endsAt === undefined) return;
    this.#endsAt = undefined;
    this.#flush(now);
  }

  #arm(): void {
    if (this.#endsAt === undefined) return;
    this.#armed = true;
    this.#timers.at(Math.min(this.#endsAt, this.#quietAt), (now) => {
      this.#armed = false;
      if (this.#endsAt === undefined) return;
      if (now >= Math.min(this.#endsAt, this.#quietAt)) this.close(now);
      else this.#arm();
    });
  }
}

/** After so many waiting events the window closes early. */
const maxPending = 4_096;

/**
 * Of the user events of one name in a window, keeps those with the highest Lamport time. An event that is
 * not to be coalesced is told at once.
 */
export class UserCoalescer {
  readonly #window: CoalesceWindow;
  readonly #emit: (event: UserEvent) => void;
  /** By name, all of the same Lamport time; together at most {@link maxPending}. */
  readonly #pending = new Map<string, UserEvent[]>();
  #count = 0;

  constructor(timers: Timers, periods: CoalescePeriods, emit: (event: UserEvent) => void) {
    this.#window = new CoalesceWindow(timers, periods, () => this.#tell());
    this.#emit = emit;
  }

  handle(now: Instant, event: UserEvent): void {
    if (!event.coalesce) {
      this.#emit(event);
      return;
    }
    const waiting = this.#pending.get(event.name) ?? [];
    const ltime = waiting[0]?.ltime ?? -1;
    if (event.ltime > ltime) {
      this.#pending.set(event.name, [event]);
      this.#count += 1 - waiting.length;
    } else if (event.ltime === ltime) {
      waiting.push(event);
      this.#count += 1;
    }
    this.#window.extend(now);
    if (this.#count >= maxPending) this.#window.close(now);
  }

  /** Tells at once what was collected. */
  flush(now: Instant): void {
    this.#window.close(now);
  }

  #tell(): void {
    const events = [...this.#pending.values()].flat();
    this.#pending.clear();
    this.#count = 0;
    for (const event of events) this.#emit(event);
  }
}
