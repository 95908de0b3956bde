import { groupBy } from "../../../base/collections.js";
import { compareByName } from "../../../base/text/compare-strings.js";
import type { Instant, Millis } from "../../../base/units.js";
import { type DispatchContext, findLockHolder } from "../context.js";
import type { Batch, ChangeBatch, Delivery } from "../delivery.js";
import type { CompletedRun, Runner } from "../script-runner.js";
import { ChangeOrder } from "./change-order.js";
import { MessageOrder } from "./message-order.js";
import * as retries from "./retries.js";
import { selectTurn, type Turn } from "./turns.js";

/** Keeps an agent with many handlers from spawning a process for each of them at once. */
const maxConcurrentRuns = 16;

/**
 * Minimum time between a successful run of a pool's script and its group's next change. Many scripts
 * only signal their proxy, and HAProxy ignores a signal that arrives while it is reloading.
 */
const reloadPause: Millis = 300;

/**
 * Starts the deliveries whose turn has come. After every change, it works that out again from the
 * backlog and the active runs, so nothing blocks and a single timer covers all waits.
 */
export class Scheduler {
  readonly #ctx: DispatchContext;
  readonly #runner: Runner;
  readonly #changeOrder: ChangeOrder;
  readonly #messageOrder: MessageOrder;
  /** The last turn of each group, and the end of its reload pause. */
  readonly #turns = new Map<string, Turn>();
  readonly #pauseEnds = new Map<string, Instant>();
  #cancelTimer: () => void = () => {};
  #state: "idle" | "woken" | "stopped" = "idle";

  constructor(ctx: DispatchContext, runner: Runner) {
    this.#ctx = ctx;
    this.#runner = runner;
    this.#changeOrder = new ChangeOrder(ctx);
    this.#messageOrder = new MessageOrder(ctx);
  }

  /** Must be called when the backlog or a hold may have changed. */
  wake(): void {
    this.#ctx.backlog.enforceLimits();
    if (this.#state !== "idle") return;
    this.#state = "woken";
    // The caller may have more to queue.
    queueMicrotask(() => this.#step());
  }

  /** Prevents further runs. Running scripts are not interrupted. */
  stop(): void {
    this.#state = "stopped";
    this.#cancelTimer();
  }

  #step(): void {
    const { backlog, now, runs, schedule } = this.#ctx;
    if (this.#state === "stopped") return;
    this.#state = "idle";
    this.#cancelTimer();
    retries.pruneRetries(this.#ctx);
    let wakeAt = this.#startNext();
    while (wakeAt === undefined) wakeAt = this.#startNext();
    if (wakeAt < Infinity) this.#cancelTimer = schedule(wakeAt - now(), () => this.wake());
    // The retry of a pool's run that timed out probably hangs too, and must not hold up a new change.
    for (const { batch, controller, handler, retry } of runs) {
      if (!retry?.run.hasTimedOut || !retries.isPoolChange(batch[0])) continue;
      for (const it of backlog.changes.listForGroup(handler.group))
        if (!it.attempts && !it.isExpedited && this.#getStartTime(it) < Infinity)
          controller.abort();
    }
  }

  /** Starts or revises one batch and returns undefined, or else returns when one may be ready. */
  #startNext(): Instant | undefined {
    const { backlog, handlers, runs } = this.#ctx;
    const now = this.#ctx.now();
    let wakeAt = Infinity;
    const isDue = (time: Instant): boolean => {
      if (time > now) wakeAt = Math.min(wakeAt, time);
      return time <= now;
    };
    this.#changeOrder.refresh();
    const free = new Set(handlers.list.filter((handler) => !findLockHolder(this.#ctx, handler)));
    if (free.size === 0 || runs.size >= maxConcurrentRuns) return wakeAt;
    const messages = [...this.#messageOrder.listUserEvents(), ...this.#messageOrder.listQueries()];
    const ready = [...backlog.reruns, ...backlog.changes.list(), ...messages]
      .filter((it) => free.has(it.handler) && !it.isRunning && isDue(this.#getStartTime(it)))
      .sort((a, b) => a.id - b.id);
    for (const [group, deliveries] of groupBy(ready, ({ handler }) => handler.group)) {
      const turn = selectTurn(deliveries, this.#turns.get(group));
      const [head] = turn.batch;
      const { source } = head.handler;
      const isMessage = head.type === "user" || head.type === "query";
      if (!isMessage && !isDue(this.#pauseEnds.get(group) ?? 0)) continue;
      const batch =
        "member" in head && source.reviseBatch
          ? source.reviseBatch(turn.batch as ChangeBatch)
          : turn.batch;
      if (batch !== undefined) void this.#run({ ...turn, batch });
      return undefined;
    }
    return wakeAt;
  }

  #getStartTime(delivery: Delivery): Instant {
    const held = delivery.handler.source.getHoldEnd?.(delivery) ?? 0;
    const ordered =
      "member" in delivery
        ? this.#changeOrder.getStartTime(delivery)
        : this.#messageOrder.getStartTime(delivery);
    return Math.max(retries.getRetryTime(delivery), held, ordered);
  }

  async #run(turn: Turn): Promise<void> {
    const { backlog, now, runs } = this.#ctx;
    const { batch } = turn;
    const [head] = batch;
    const { handler, retry } = head;
    const members = batch.flatMap((it) => ("member" in it ? it.member : [])).sort(compareByName);
    const event = "member" in head ? { kind: head.kind, members } : head.event;
    const prepared = handler.source.prepareRun(batch, event);
    if (prepared === undefined) {
      for (const it of batch) backlog.remove(it);
      return;
    }
    if ("member" in head) this.#changeOrder.recordStart(batch as ChangeBatch);
    else this.#messageOrder.recordStart(head);
    this.#turns.set(handler.group, turn);
    if (handler.source.isPool) backlog.changes.recordRunStart(handler.group);
    const attempt = 1 + batch.reduce((most, { attempts }) => Math.max(most, attempts), 0);
    const cause = retry || batch.some((it) => it.cause === "retry") ? "retry" : head.cause;
    const origin = { attempt, cause, again: retries.isRetried(head, attempt) };
    const active = { handler, batch, startedAt: now(), retry, controller: new AbortController() };
    const { signal } = active.controller;
    runs.add(active);
    for (const it of batch) Object.assign(it, { isRunning: true, retry: undefined });
    const run = await this.#runner.run(handler.script, prepared.event, origin, signal);
    runs.delete(active);
    this.#changeOrder.runEnds.set(handler.group, now());
    for (const it of batch)
      Object.assign(it, { isRunning: false, isExpedited: false, attempts: it.attempts + 1 });
    if (run.isOk) this.#recordSuccess(batch, run);
    else retries.recordFailure(this.#ctx, batch, signal.aborted && retry ? retry.run : run);
    void this.#messageOrder.recordEnd(handler.script, run);
    retries.pruneRetries(this.#ctx);
    prepared.onEnd?.(run);
    this.wake();
  }

  #recordSuccess(batch: Batch, run: CompletedRun): void {
    const { backlog, now } = this.#ctx;
    const [head] = batch;
    const { group, source } = head.handler;
    if (source.isPool) this.#pauseEnds.set(group, now() + reloadPause);
    // After a rerun, the operator has probably fixed the script. In a pool, it applies no change.
    const pending = head.type === "rerun" ? backlog.list() : [];
    const failed = pending.filter(({ handler, retry }) => retry && handler.group === group);
    const redoneId = head.type === "rerun" && !source.isPool && head.originalRunId;
    const redone = failed.filter(({ retry }) => retry?.run.id === redoneId);
    retries.retryNow(failed);
    for (const it of [...batch, ...redone]) backlog.finish(it, run.id);
  }
}
