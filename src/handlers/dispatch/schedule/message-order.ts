import { type Instant, type Millis, seconds } from "../../../base/units.js";
import { type DispatchContext, findLockHolder } from "../context.js";
import type { Delivery, MessageDelivery } from "../delivery.js";
import { isEventHandlerSpec } from "../handler-spec.js";
import type { CompletedRun } from "../script-runner.js";

/** How long after a script's exit its next user event waits for what it has left running. */
const maxBackgroundWait: Millis = seconds(10);

/** Decides when a user event or query may start. */
export class MessageOrder {
  readonly #ctx: DispatchContext;
  /** The runs whose background work holds back their script's user events, oldest first. */
  #waits: readonly { readonly script: string; readonly until: Instant }[] = [];

  constructor(ctx: DispatchContext) {
    this.#ctx = ctx;
  }

  /**
   * Lists the deliveries of user events whose turn has come.
   *
   * The handlers of an event run one after the other. A script starts an event when it has itself
   * finished every older one that is still in progress. That keeps the order across scripts, but lets
   * a script move on while a later handler is busy. An event that waits for a retry does not count as
   * in progress, and holds up only the scripts that have yet to get it.
   */
  *listUserEvents(): Iterable<MessageDelivery> {
    const { user } = this.#ctx.backlog;
    const retrying = user.list().filter(({ attempts }) => attempts > 0);
    yield* retrying;
    const stalled = new Set(retrying.map(({ handler }) => handler.script));
    let unblocked: readonly string[] | undefined;
    for (const { pending, scripts } of user.messages.values()) {
      const next = pending[0] as MessageDelivery;
      if (stalled.has(next.handler.script)) {
        for (const { handler } of pending) stalled.add(handler.script);
        continue;
      }
      if (unblocked?.includes(next.handler.script) ?? true) yield next;
      unblocked = (unblocked ?? [...scripts]).filter(
        (script) => scripts.has(script) && pending.every((it) => it.handler.script !== script),
      );
      if (unblocked.length === 0) return;
    }
  }

  /**
   * Lists the deliveries of queries whose turn has come. A query has a deadline, so it waits only for
   * the first attempts at queries, and not for a handler whose script is busy with anything else.
   */
  *listQueries(): Iterable<MessageDelivery> {
    const blocked = new Set<string>();
    for (const { pending } of this.#ctx.backlog.query.messages.values()) {
      yield* pending.filter(({ attempts }) => attempts > 0);
      let isWaiting = false;
      for (const query of pending.filter(({ attempts }) => attempts === 0)) {
        if (!isWaiting && !blocked.has(query.handler.script)) yield query;
        blocked.add(query.handler.script);
        isWaiting ||=
          (findLockHolder(this.#ctx, query.handler)?.batch[0].type ?? "query") === "query";
      }
    }
  }

  /** Two deploys must not overlap because the first runs in the background. Serf waits without a limit. */
  getStartTime({ handler, type }: Delivery): Instant {
    return (
      this.#waits.findLast((it) => type === "user" && it.script === handler.script)?.until ?? 0
    );
  }

  recordStart(delivery: Delivery): void {
    const { script } = delivery.handler;
    if (this.getStartTime(delivery) <= delivery.queuedAt) return;
    this.#waits = this.#waits.filter((it) => it.script !== script);
    this.#ctx.log.warn(
      { script },
      'handler has left a process running; starting its next user event anyway. End the script with "wait", or redirect the output of that process',
    );
  }

  async recordEnd(script: string, { background }: CompletedRun): Promise<void> {
    const { handlers, now, wake } = this.#ctx;
    const own = handlers.specs.filter(isEventHandlerSpec).filter((it) => it.script === script);
    if (!background || !own.some(({ filter }) => ["*", "user"].includes(filter.kind))) return;
    const wait = { script, until: background.startedAt + maxBackgroundWait };
    this.#waits = [...this.#waits.filter((it) => it.script !== script || it.until > now()), wait];
    await background.waitForEnd();
    this.#waits = this.#waits.filter((it) => it !== wait);
    wake();
  }
}
