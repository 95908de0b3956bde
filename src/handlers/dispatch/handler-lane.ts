import { groupBy } from "../../base/collections.js";
import { formatDuration } from "../../base/duration.js";
import { type Millis, seconds } from "../../base/units.js";
import type { SerfEvent } from "../../serf/events.js";
import { raceTimeout } from "../../system/timers.js";
import type { RunOrigin } from "../journal/run-record.js";
import { HandlerQueue, type QueueCounts } from "./handler-queue.js";
import { type HandlerSpec, hearsAll, passes } from "./handler-spec.js";
import { type LaneContext, type Resting, restAfter } from "./lane-context.js";
import type { EndedRun } from "./script-runner.js";

/** An event that is delivered to a handler again. */
export interface Repetition {
  readonly event: SerfEvent;
  readonly cause: "rerun" | "recovery";
  /** The journal ID of the original run. */
  readonly of: number;
}

interface Errand extends Repetition {
  readonly handler: HandlerSpec;
  /** Called with the ID of the new run, or with undefined if the script did not run. */
  readonly done: (run: number | undefined) => void;
}

/**
 * Maximum number of attempts per event for a `retry:` handler. With backoff, they span about four
 * minutes.
 */
const maxTries = 10;

/** Maximum number of queued rerun requests. Further requests are rejected. */
const maxErrands = 64;

/** Minimum interval between warnings about dropped events. */
const lossPeriod: Millis = seconds(10);

/**
 * Runs a group of handlers sequentially: events in order, and for each event the handlers in
 * configuration order.
 *
 * To preserve that order, a handler in retry backoff blocks the whole group. Member events that
 * arrive in the meantime are coalesced.
 */
export class HandlerLane {
  readonly #context: LaneContext;
  readonly #queue = new HandlerQueue();
  readonly counts: QueueCounts = this.#queue;
  /**
   * All scripts that the worker started with, including those removed by {@link retire}, which may
   * still be running.
   */
  readonly #scripts: ReadonlySet<string>;
  #handlers: readonly HandlerSpec[];
  /** Queued rerun requests, at most {@link maxQueuedReruns}. */
  readonly #errands: Errand[] = [];
  /** The current retry backoff, if any. Calling `end` finishes it early. */
  #rest: (Resting & { readonly end: () => void }) | undefined;
  /** Rerun requests for the run that is currently in backoff. The upcoming retry satisfies them. */
  readonly #hurried: Errand[] = [];
  #stopped = false;
  #working: Promise<void> | undefined;
  #lossTold = { at: Number.NEGATIVE_INFINITY, dropped: 0, expired: 0 };

  /**
   * `previous` holds the workers from before a reload. This worker waits for those that share a
   * script with it.
   */
  constructor(handlers: readonly HandlerSpec[], context: LaneContext, earlier: HandlerLane[] = []) {
    this.#handlers = handlers;
    this.#scripts = new Set(handlers.map(({ script }) => script));
    this.#context = context;
    const sharing = earlier.filter((lane) => handlers.some((one) => lane.#scripts.has(one.script)));
    const busy = sharing.flatMap((lane) => lane.#working ?? []);
    if (busy.length > 0) this.#working = this.#work(Promise.all(busy));
  }

  get busy(): boolean {
    return this.#working !== undefined;
  }

  /** The number of queued member changes, user events, queries and rerun requests. */
  get waiting(): number {
    return this.#queue.length + this.#errands.length;
  }

  get resting(): Resting | undefined {
    return this.#rest;
  }

  handlersOf(script: string): readonly HandlerSpec[] {
    return this.#handlers.filter((one) => one.script === script);
  }

  offer(event: SerfEvent): void {
    const wanted = this.#handlers.some(({ filter }) => passes(filter, event));
    this.#queue.push(event, wanted);
    this.#reportLoss(false);
    this.#begin();
  }

  /**
   * Queues a rerun ahead of pending events and ends any backoff. Returns false if the rerun queue
   * is full or the worker has stopped.
   */
  send(errand: Errand): boolean {
    if (this.#errands.length >= maxErrands || this.#stopped) return false;
    if (this.#rest?.run === errand.of) this.#hurried.push(errand);
    else this.#errands.push(errand);
    this.#rest?.end();
    this.#begin();
    return true;
  }

  /**
   * Removes all handlers whose script is not in `scripts`. If none remain, queued events are
   * dropped.
   */
  retire(scripts: ReadonlySet<string>): void {
    this.#handlers = this.#handlers.filter(({ script }) => scripts.has(script));
    for (const errand of this.#errands.splice(0)) {
      if (scripts.has(errand.handler.script)) this.#errands.push(errand);
      else errand.done(undefined);
    }
    if (this.#rest !== undefined && !scripts.has(this.#rest.script)) this.#rest.end();
    if (this.#handlers.length > 0) return;
    const waiting = this.#queue.clear();
    if (waiting > 0) this.#context.log.info({ waiting }, "dropped events of removed handlers");
  }

  /**
   * Drops all queued work and returns the number of dropped events. A running script is not
   * interrupted.
   */
  stop(): number {
    this.#stopped = true;
    for (const errand of this.#errands.splice(0)) errand.done(undefined);
    this.#rest?.end();
    return this.#queue.clear();
  }

  #begin(): void {
    if (this.#working === undefined && this.waiting > 0) this.#working = this.#work(undefined);
  }

  async #work(after: Promise<unknown> | undefined): Promise<void> {
    await after;
    while (this.waiting > 0) {
      await this.#runErrands();
      const event = this.#queue.take(this.#context.now());
      if (event === undefined) continue;
      for (const handler of this.#handlers) {
        if (passes(handler.filter, event)) await this.#tell(handler, event, "event");
      }
    }
    this.#reportLoss(true);
    this.#working = undefined;
  }

  async #runErrands(): Promise<void> {
    for (let next = this.#errands.shift(); next; next = this.#errands.shift()) {
      const { cause, done, event, handler } = next;
      if (cause === "rerun") {
        done((await this.#run(handler.script, event, { attempt: 1, cause, again: false }))?.id);
      } else {
        await this.#tell(handler, event, cause);
        done(undefined);
      }
    }
  }

  /** Runs the handler's script, and retries with backoff on failure if the handler has `retry:`. */
  async #tell(handler: HandlerSpec, first: SerfEvent, cause: RunOrigin["cause"]): Promise<void> {
    const { retry = false, script } = handler;
    let event: SerfEvent | undefined = first;
    for (let attempt = 1; event !== undefined; attempt += 1) {
      const again = retry && attempt < maxTries;
      const origin = { attempt, cause: attempt === 1 ? cause : "retry", again } as const;
      const ended = await this.#run(script, event, origin);
      for (const errand of this.#hurried.splice(0)) errand.done(ended?.id);
      if (ended === undefined || ended.isOk || !retry || !this.#has(handler)) return;
      if (!again || !(await this.#pause(ended.id, script, event, attempt))) {
        this.#context.runner.giveUp(script, event);
        return;
      }
      event = this.#has(handler) ? this.#queue.remainder(event) : undefined;
    }
    for (const errand of this.#hurried.splice(0)) errand.done(undefined);
  }

  /**
   * Waits out the retry backoff. Returns false without waiting if the event is a query whose
   * deadline would pass first.
   */
  async #pause(run: number, script: string, event: SerfEvent, tries: number): Promise<boolean> {
    const { log, now, schedule } = this.#context;
    const rest = restAfter(tries);
    const until = now() + rest;
    if (event.kind === "query" && event.deadline <= until) return false;
    log.warn({ script, rest: formatDuration(rest) }, "handler failed, runs again");
    const cutShort = new Promise<void>((end) => {
      this.#rest = { script, run, attempt: tries + 1, until, end };
    });
    await raceTimeout(rest, cutShort, schedule);
    this.#rest = undefined;
    await this.#runErrands();
    return true;
  }

  /** Returns false once a reload has removed the handler or the worker has stopped. */
  #has(handler: HandlerSpec): boolean {
    return !this.#stopped && this.#handlers.includes(handler);
  }

  /**
   * Runs the script when a slot is free. Resolves with undefined if the event is a query that has
   * expired by then.
   */
  #run(script: string, event: SerfEvent, origin: RunOrigin): Promise<EndedRun | undefined> {
    const { now, runner, slots } = this.#context;
    return slots.hold(async () => {
      const isLate = event.kind === "query" && event.deadline <= now();
      if (isLate) this.#queue.expired += 1;
      return isLate ? undefined : await runner.run(script, event, origin);
    });
  }

  /**
   * Warns about dropped events: on the first drop, then at most once per interval, and when the
   * worker has caught up.
   */
  #reportLoss(caughtUp: boolean): void {
    const { dropped, expired } = this.#queue;
    const told = this.#lossTold;
    if (dropped === told.dropped && expired === told.expired) return;
    const at = this.#context.now();
    if (!caughtUp && at < told.at + lossPeriod) return;
    const scripts = [...this.#scripts];
    this.#context.log.warn(
      { scripts, dropped: dropped - told.dropped, expired: expired - told.expired },
      "handler is behind, events were dropped",
    );
    this.#lossTold = { at, dropped, expired };
  }
}

/**
 * Groups the handlers that must share a worker.
 *
 * Serf runs all scripts sequentially. gossipd runs them concurrently, so that a slow script does
 * not block others, except where order matters:
 *
 * - A script never runs concurrently with itself, regardless of its filters.
 * - Scripts that each handle only some member events (`member-join=add.sh` and
 *   `member-leave,member-failed=remove.sh`) undo each other's work, so they share a worker and keep
 *   Serf's order. A script that handles joins, leaves and failures is independent.
 */
export function arrangeLanes(specs: readonly HandlerSpec[]): HandlerSpec[][] {
  const lanes = groupBy(specs, ({ script }) => {
    const filters = specs.filter((one) => one.script === script).map(({ filter }) => filter);
    const hearsPart = filters.some(({ kind }) => kind.startsWith("member-")) && !hearsAll(filters);
    return hearsPart ? undefined : script;
  });
  return [...lanes.values()];
}
