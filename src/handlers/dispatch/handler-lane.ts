import { groupBy } from "../../base/collections.js";
import { formatDuration } from "../../base/duration.js";
import { type Millis, seconds } from "../../base/units.js";
import type { SerfEvent } from "../../serf/events.js";
import { inTime } from "../../system/timers.js";
import type { RunOrigin } from "../journal/run-record.js";
import { HandlerQueue, type QueueCounts } from "./handler-queue.js";
import { type HandlerSpec, hearsAll, passes } from "./handler-spec.js";
import { type LaneContext, type Resting, restAfter } from "./lane-context.js";
import type { EndedRun } from "./script-runner.js";

/** What an event handler is to be told again. */
export interface Repetition {
  readonly event: SerfEvent;
  readonly cause: "rerun" | "recovery";
  /** The run in the journal that is repeated. */
  readonly of: number;
}

interface Errand extends Repetition {
  readonly handler: HandlerSpec;
  /** Hears of the new run; undefined if there was none. */
  readonly done: (run: number | undefined) => void;
}

/** How often a handler that asks for it is told of an event, if it fails each time: for about four minutes. */
const maxTries = 10;

/** Errands that wait; more are refused. */
const maxErrands = 64;

/** How often at most a lane that is behind says so. */
const lossPeriod: Millis = seconds(10);

/**
 * Handlers that run strictly one after the other: their events in order, and for each event the
 * handlers in the order in which they were configured. While one of them rests that failed and is to run
 * again, the others wait as well, and what happens meanwhile is merged: the order would be lost otherwise.
 */
export class HandlerLane {
  readonly #context: LaneContext;
  readonly #queue = new HandlerQueue();
  readonly counts: QueueCounts = this.#queue;
  /** Also those that {@link retire} took away, of which one may still run. */
  readonly #scripts: ReadonlySet<string>;
  #handlers: readonly HandlerSpec[];
  /** At most {@link maxErrands}. */
  readonly #errands: Errand[] = [];
  /** Of a script that failed; `end` cuts it short. */
  #rest: (Resting & { readonly end: () => void }) | undefined;
  /** Errands that ask for the very run that a resting script is about to repeat. */
  readonly #hurried: Errand[] = [];
  #stopped = false;
  #working: Promise<void> | undefined;
  #lossTold = { at: Number.NEGATIVE_INFINITY, dropped: 0, expired: 0 };

  /** `earlier`: the lanes from before a reload; those that run one of the same scripts end their work first. */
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

  /** Members, messages and errands that wait. */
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

  /** Runs an errand before the events that wait, and ends a rest for it. False if there is no room for it. */
  send(errand: Errand): boolean {
    if (this.#errands.length >= maxErrands || this.#stopped) return false;
    if (this.#rest?.run === errand.of) this.#hurried.push(errand);
    else this.#errands.push(errand);
    this.#rest?.end();
    this.#begin();
    return true;
  }

  /** Gives up all but the handlers with these scripts; without any, what waits is dropped. */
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

  /** Drops what waits and begins nothing more; what runs goes on. */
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

  /** Runs the script, and again until it succeeds, if that is asked for. */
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

  /** False if the time for an answer would be over afterwards. */
  async #pause(run: number, script: string, event: SerfEvent, tries: number): Promise<boolean> {
    const { log, now, schedule } = this.#context;
    const rest = restAfter(tries);
    const until = now() + rest;
    if (event.kind === "query" && event.deadline <= until) return false;
    log.warn({ script, rest: formatDuration(rest) }, "handler failed, runs again");
    const cutShort = new Promise<void>((end) => {
      this.#rest = { script, run, attempt: tries + 1, until, end };
    });
    await inTime(rest, cutShort, schedule);
    this.#rest = undefined;
    await this.#runErrands();
    return true;
  }

  /** False once a reload has taken it away, or the agent ends. */
  #has(handler: HandlerSpec): boolean {
    return !this.#stopped && this.#handlers.includes(handler);
  }

  /** Undefined if the time for an answer to a query is over when a slot is free. */
  #run(script: string, event: SerfEvent, origin: RunOrigin): Promise<EndedRun | undefined> {
    const { now, runner, slots } = this.#context;
    return slots.hold(async () => {
      const isLate = event.kind === "query" && event.deadline <= now();
      if (isLate) this.#queue.expired += 1;
      return isLate ? undefined : await runner.run(script, event, origin);
    });
  }

  /** A warning at the first loss, then one per period and one when the lane has caught up. */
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
 * Which handlers share a lane.
 *
 * Serf runs all scripts one after the other. Here a slow one holds up no other, except where order
 * between two scripts is part of what they do:
 *
 * - the same script never runs twice at a time, whatever filters it stands behind;
 * - scripts that each hear only a part of a member's life (`member-join=add.sh` beside
 *   `member-leave,member-failed=remove.sh`) undo each other's work, so they keep Serf's order among
 *   themselves. A script that hears of joins, leaves and failures needs no other.
 */
export function arrangeLanes(specs: readonly HandlerSpec[]): HandlerSpec[][] {
  const lanes = groupBy(specs, ({ script }) => {
    const filters = specs.filter((one) => one.script === script).map(({ filter }) => filter);
    const hearsPart = filters.some(({ kind }) => kind.startsWith("member-")) && !hearsAll(filters);
    return hearsPart ? undefined : script;
  });
  return [...lanes.values()];
}
