import { groupBy } from "../../base/collections.js";
import { formatDuration } from "../../base/time/duration.js";
import { type Millis, seconds } from "../../base/units.js";
import type { SerfEvent } from "../../serf/events.js";
import { raceTimeout } from "../../system/timers.js";
import type { HandlerRunOrigin } from "../journal/run-record.js";
import { HandlerQueue, type HandlerQueueCounters } from "./handler-queue.js";
import {
  type EventHandlerSpec,
  matchesEventFilter,
  matchesJoinLeaveAndFailedEvents,
} from "./handler-spec.js";
import type { CompletedRun } from "./script-runner.js";
import {
  computeHandlerRetryDelay,
  type HandlerWorkerContext,
  type RetryBackoff,
} from "./worker-context.js";

/** An event that is delivered to a handler again. */
export interface ReplayedEvent {
  readonly event: SerfEvent;
  readonly cause: "rerun" | "recovery";
  /** The journal ID of the original run. */
  readonly originalRunId: number;
}

interface RerunRequest extends ReplayedEvent {
  readonly handler: EventHandlerSpec;
  /**
   * Called when the request has been processed. Receives the ID of the new run for a manual rerun,
   * and undefined for a crash recovery or if the script did not run.
   */
  readonly done: (run: number | undefined) => void;
}

/**
 * Maximum number of attempts per event for a `retry:` handler. With backoff, they span about four
 * minutes.
 */
const maxAttempts = 10;

/** Maximum number of queued rerun requests. Further requests are rejected. */
const maxQueuedReruns = 64;

/** Minimum interval between warnings about dropped events. */
const dropWarningInterval: Millis = seconds(10);

/**
 * Runs a group of handlers sequentially: events in order, and for each event the handlers in
 * configuration order.
 *
 * To preserve that order, a handler in retry backoff blocks the whole group. Member events that
 * arrive in the meantime are coalesced.
 */
export class HandlerWorker {
  readonly #context: HandlerWorkerContext;
  readonly #queue = new HandlerQueue();
  readonly counts: HandlerQueueCounters = this.#queue;
  /**
   * All scripts that the worker started with, including those removed by {@link retire}, which may
   * still be running.
   */
  readonly #scripts: ReadonlySet<string>;
  #handlers: readonly EventHandlerSpec[];
  /** Queued rerun requests, at most {@link maxQueuedReruns}. */
  readonly #reruns: RerunRequest[] = [];
  /** The current retry backoff, if any. Its `end` callback cuts the wait short. */
  #backoff: (RetryBackoff & { readonly end: () => void }) | undefined;
  /** Rerun requests for the run that is currently in backoff. The upcoming retry satisfies them. */
  readonly #mergedReruns: RerunRequest[] = [];
  #stopped = false;
  #processing: Promise<void> | undefined;
  #lastDropWarning = { at: Number.NEGATIVE_INFINITY, dropped: 0, expired: 0 };

  /**
   * Creates a worker. `previous` holds the workers from before a configuration reload. The new
   * worker waits for those that share a script with it, so that a script never runs concurrently
   * with itself.
   */
  constructor(
    handlers: readonly EventHandlerSpec[],
    context: HandlerWorkerContext,
    previous: HandlerWorker[] = [],
  ) {
    this.#handlers = handlers;
    this.#scripts = new Set(handlers.map(({ script }) => script));
    this.#context = context;
    const sharing = previous.filter((worker) =>
      handlers.some((spec) => worker.#scripts.has(spec.script)),
    );
    const busy = sharing.flatMap((worker) => worker.#processing ?? []);
    if (busy.length > 0) this.#processing = this.#processQueue(Promise.all(busy));
  }

  get busy(): boolean {
    return this.#processing !== undefined;
  }

  /** The number of queued member changes, user events, queries and rerun requests. */
  get waiting(): number {
    return this.#queue.length + this.#reruns.length;
  }

  get backoff(): RetryBackoff | undefined {
    return this.#backoff;
  }

  findHandlers(script: string): readonly EventHandlerSpec[] {
    return this.#handlers.filter((spec) => spec.script === script);
  }

  enqueue(event: SerfEvent): void {
    const isSubscribed = this.#handlers.some(({ filter }) => matchesEventFilter(filter, event));
    this.#queue.push(event, isSubscribed);
    this.#warnAboutDrops(false);
    this.#ensureProcessing();
  }

  /**
   * Queues a rerun ahead of pending events and ends any backoff. Returns false if the rerun queue
   * is full or the worker has stopped.
   */
  requestRerun(request: RerunRequest): boolean {
    if (this.#reruns.length >= maxQueuedReruns || this.#stopped) return false;
    if (this.#backoff?.run === request.originalRunId) this.#mergedReruns.push(request);
    else this.#reruns.push(request);
    this.#backoff?.end();
    this.#ensureProcessing();
    return true;
  }

  /**
   * Removes all handlers whose script is not in `scripts`. If none remain, queued events are
   * dropped.
   */
  retire(scripts: ReadonlySet<string>): void {
    this.#handlers = this.#handlers.filter(({ script }) => scripts.has(script));
    for (const request of this.#reruns.splice(0)) {
      if (scripts.has(request.handler.script)) this.#reruns.push(request);
      else request.done(undefined);
    }
    if (this.#backoff !== undefined && !scripts.has(this.#backoff.script)) this.#backoff.end();
    if (this.#handlers.length > 0) return;
    const waiting = this.#queue.clear();
    if (waiting > 0)
      this.#context.log.info({ waiting }, "dropped queued events for removed handlers");
  }

  /**
   * Drops all queued work and returns the number of dropped events. A running script is not
   * interrupted.
   */
  stop(): number {
    this.#stopped = true;
    for (const request of this.#reruns.splice(0)) request.done(undefined);
    this.#backoff?.end();
    return this.#queue.clear();
  }

  #ensureProcessing(): void {
    if (this.#processing === undefined && this.waiting > 0)
      this.#processing = this.#processQueue(undefined);
  }

  async #processQueue(predecessors: Promise<unknown> | undefined): Promise<void> {
    await predecessors;
    while (this.waiting > 0) {
      await this.#processReruns();
      const event = this.#queue.dequeue(this.#context.now());
      if (event === undefined) continue;
      for (const handler of this.#handlers) {
        if (matchesEventFilter(handler.filter, event))
          await this.#runWithRetries(handler, event, "event");
      }
    }
    this.#warnAboutDrops(true);
    this.#processing = undefined;
  }

  async #processReruns(): Promise<void> {
    for (let next = this.#reruns.shift(); next; next = this.#reruns.shift()) {
      const { cause, done, event, handler } = next;
      if (cause === "rerun") {
        done((await this.#run(handler.script, event, { attempt: 1, cause, again: false }))?.id);
      } else {
        await this.#runWithRetries(handler, event, cause);
        done(undefined);
      }
    }
  }

  /** Runs the handler's script, and retries with backoff on failure if the handler has `retry:`. */
  async #runWithRetries(
    handler: EventHandlerSpec,
    initialEvent: SerfEvent,
    cause: HandlerRunOrigin["cause"],
  ): Promise<void> {
    const { retry = false, script } = handler;
    let event: SerfEvent | undefined = initialEvent;
    for (let attempt = 1; event !== undefined; attempt += 1) {
      const canRetry = retry && attempt < maxAttempts;
      const origin = { attempt, cause: attempt === 1 ? cause : "retry", again: canRetry } as const;
      const result = await this.#run(script, event, origin);
      for (const request of this.#mergedReruns.splice(0)) request.done(result?.id);
      if (result === undefined || result.isOk || !retry || !this.#isActive(handler)) return;
      if (!canRetry || !(await this.#waitForRetry(result.id, script, event, attempt))) {
        this.#context.runner.giveUp(script, event);
        return;
      }
      event = this.#isActive(handler) ? this.#queue.pruneForRetry(event) : undefined;
    }
    for (const request of this.#mergedReruns.splice(0)) request.done(undefined);
  }

  /**
   * Waits out the retry backoff. Returns false without waiting if the event is a query whose
   * deadline would pass first.
   */
  async #waitForRetry(
    run: number,
    script: string,
    event: SerfEvent,
    attempts: number,
  ): Promise<boolean> {
    const { log, now, schedule } = this.#context;
    const delay = computeHandlerRetryDelay(attempts);
    const until = now() + delay;
    if (event.kind === "query" && event.deadline <= until) return false;
    log.warn({ script, retryIn: formatDuration(delay) }, "handler failed; retrying");
    const interrupted = new Promise<void>((end) => {
      this.#backoff = { script, run, attempt: attempts + 1, until, end };
    });
    await raceTimeout(delay, interrupted, schedule);
    this.#backoff = undefined;
    await this.#processReruns();
    return true;
  }

  /** Returns false once a reload has removed the handler or the worker has stopped. */
  #isActive(handler: EventHandlerSpec): boolean {
    return !this.#stopped && this.#handlers.includes(handler);
  }

  /**
   * Runs the script once it has its lock and a permit. Resolves with undefined if the runner has
   * stopped or the event is a query that has expired by then.
   */
  #run(
    script: string,
    event: SerfEvent,
    origin: HandlerRunOrigin,
  ): Promise<CompletedRun | undefined> {
    const { now, runner, scriptLocks, semaphore } = this.#context;
    const runUnlessExpired = async (): Promise<CompletedRun | undefined> => {
      const isExpired = event.kind === "query" && event.deadline <= now();
      if (isExpired) this.#queue.expired += 1;
      return isExpired ? undefined : await runner.run(script, event, origin);
    };
    return scriptLocks.run(script, () => semaphore.run(runUnlessExpired));
  }

  /**
   * Warns about dropped events: on the first drop, then at most once per interval, and when the
   * worker has caught up.
   */
  #warnAboutDrops(caughtUp: boolean): void {
    const { dropped, expired } = this.#queue;
    const last = this.#lastDropWarning;
    if (dropped === last.dropped && expired === last.expired) return;
    const at = this.#context.now();
    if (!caughtUp && at < last.at + dropWarningInterval) return;
    const scripts = [...this.#scripts];
    this.#context.log.warn(
      { scripts, dropped: dropped - last.dropped, expired: expired - last.expired },
      "handler is falling behind; dropped events",
    );
    this.#lastDropWarning = { at, dropped, expired };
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
export function groupHandlersByWorker(specs: readonly EventHandlerSpec[]): EventHandlerSpec[][] {
  const groups = groupBy(specs, ({ script }) => {
    const filters = specs.filter((spec) => spec.script === script).map(({ filter }) => filter);
    const isPartial =
      filters.some(({ kind }) => kind.startsWith("member-")) &&
      !matchesJoinLeaveAndFailedEvents(filters);
    return isPartial ? undefined : script;
  });
  return [...groups.values()];
}
