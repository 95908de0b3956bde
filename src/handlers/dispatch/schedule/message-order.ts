import { groupBy } from "../../../base/collections.ts";
import { type Instant, type Millis, seconds } from "../../../base/units.ts";
import { type DispatchContext, findLockHolder, immediately } from "../context.ts";
import type { Delivery, MessageDelivery } from "../delivery.ts";
import { type Handler, isOrdered } from "../handler.ts";
import { isEventHandlerSpec } from "../handler-spec.ts";
import type { MessageQueue } from "../queue/message-queue.ts";
import type { CompletedRun } from "../script-runner.ts";

/** How long after a script's exit its next user event waits for what it has left running. */
const maxBackgroundWait: Millis = seconds(10);

/** A run whose background work holds back its script's user events. */
interface BackgroundWait {
  readonly script: string;
  readonly until: Instant;
}

/**
 * Decides when a user event or query may start. The queues can be long, and are searched before every
 * run, so it looks only at their fronts.
 */
export class MessageOrder {
  readonly #ctx: DispatchContext;
  /** Oldest first. */
  #waits: readonly BackgroundWait[] = [];

  constructor(ctx: DispatchContext) {
    this.#ctx = ctx;
  }

  /** Lists the deliveries of user events and queries whose turn has come. */
  list(): readonly MessageDelivery[] {
    return [...this.#listUserEvents(), ...this.#listQueries(), ...this.#listForBackground()];
  }

  /**
   * Lists the deliveries of user events whose turn has come.
   *
   * The handlers of an event run one after the other. A script starts an event when it has itself
   * finished every older one that is still in progress. That keeps the order across scripts, but lets
   * a script move on while a later handler is busy. An event that waits for a retry does not count as
   * in progress, and holds up only the scripts that have yet to get it.
   */
  *#listUserEvents(): Iterable<MessageDelivery> {
    const { user } = this.#ctx.backlog;
    const retrying = listOrdered(user.listRetrying());
    yield* retrying;

    const stalledScripts = new Set(retrying.map(({ handler }) => handler.script));
    // The scripts that have finished all older events in progress. Undefined if there is no such event.
    let caughtUp: readonly string[] | undefined;
    let front = user.listFront();
    for (let message = front.shift(); message !== undefined; message = front.shift()) {
      const { scripts } = message;
      const pending = listOrdered(message.pending);
      const [next] = pending;
      if (next === undefined) continue;
      const unfinished = pending.map(({ handler }) => handler.script);
      if (stalledScripts.has(next.handler.script)) {
        if (unfinished.every((script) => stalledScripts.has(script))) continue;
        for (const script of unfinished) stalledScripts.add(script);
        // The events that these scripts get from here on are stalled too, unlike the older ones.
        front = user.listFront(next.eventId);
        continue;
      }
      if (caughtUp === undefined || caughtUp.includes(next.handler.script)) yield next;

      // A script that does not take this event has not finished it either, so it has to wait.
      const hasFinished = (script: string): boolean =>
        scripts.has(script) && !unfinished.includes(script);
      caughtUp = (caughtUp ?? [...scripts]).filter(hasFinished);
      if (caughtUp.length === 0) return;
    }
  }

  /**
   * Lists the deliveries of queries whose turn has come. A query has a deadline, so it waits only for
   * the first attempts at queries, and not for a handler whose script is busy with anything else.
   */
  *#listQueries(): Iterable<MessageDelivery> {
    yield* listOrdered(this.#ctx.backlog.query.listRetrying());

    const scriptsWithOlderQuery = new Set<string>();
    for (const { pending } of this.#ctx.backlog.query.listFront()) {
      let awaitsEarlierHandler = false;
      for (const query of listOrdered(pending).filter(({ isOnFirstAttempt }) => isOnFirstAttempt)) {
        const { handler } = query;
        if (!awaitsEarlierHandler && !scriptsWithOlderQuery.has(handler.script)) yield query;
        scriptsWithOlderQuery.add(handler.script);
        if (!this.#isBusyWithOtherWork(handler)) awaitsEarlierHandler = true;
      }
    }
  }

  /**
   * A background handler waits only for its own script's messages. As for other handlers, a user event
   * waits for the retry of an older one, and a query does not.
   */
  *#listForBackground(): Iterable<MessageDelivery> {
    const { query, user } = this.#ctx.backlog;
    for (const [oldest] of groupBy(listBackground(user), ({ handler }) => handler.group).values())
      yield oldest;
    yield* listBackground(query);
  }

  /** Two deploys must not overlap because the first runs in the background. Serf waits without a limit. */
  getStartTime({ handler, type }: Delivery): Instant {
    if (type !== "user") return immediately;
    return this.#waits.findLast(({ script }) => script === handler.script)?.until ?? immediately;
  }

  recordStart(delivery: MessageDelivery): void {
    const { script } = delivery.handler;
    this.#ctx.backlog[delivery.type].recordStart(delivery);

    const hasWaitedInVain = this.getStartTime(delivery) > delivery.queuedAt;
    if (!hasWaitedInVain) return;
    this.#waits = this.#waits.filter((wait) => wait.script !== script);
    this.#ctx.log.warn(
      { script: this.#ctx.journal.nameScript(script) },
      'handler has left a process running; starting its next user event anyway. End the script with "wait", or redirect the output of that process',
    );
  }

  /** Holds back a script's user events until the background work of its run has ended. */
  async recordEnd(script: string, { background }: CompletedRun): Promise<void> {
    const { now, wake } = this.#ctx;
    if (background === undefined || !this.#takesUserEvents(script)) return;
    const wait = { script, until: background.startedAt + maxBackgroundWait };
    const others = this.#waits.filter((other) => other.script !== script || other.until > now());
    this.#waits = [...others, wait];
    await background.waitForEnd();
    this.#waits = this.#waits.filter((other) => other !== wait);
    wake();
  }

  #isBusyWithOtherWork(handler: Handler): boolean {
    const run = findLockHolder(this.#ctx, handler);
    return run !== undefined && run.batch[0].type !== "query";
  }

  #takesUserEvents(script: string): boolean {
    return this.#ctx.handlers.specs
      .filter(isEventHandlerSpec)
      .some((spec) => spec.script === script && ["*", "user"].includes(spec.filter.kind));
  }
}

function listBackground(queue: MessageQueue): readonly MessageDelivery[] {
  const deliveries = queue.listFront().flatMap(({ pending }) => pending);
  return deliveries.filter(({ handler }) => handler.isBackground);
}

function listOrdered(deliveries: readonly MessageDelivery[]): readonly MessageDelivery[] {
  return deliveries.filter(({ handler }) => isOrdered(handler));
}
