// Decides what happens to the deliveries of a failed run.
//
// A pool's failed batch is bisected at once, so that a member that makes a script fail does not hold
// back the others. The changes that fail by themselves are backed off, and retried as one batch.
// Any other batch is backed off as a whole.

import { groupBy } from "../../../base/collections.js";
import { computeBackoff } from "../../../base/time/backoff.js";
import { formatDuration } from "../../../base/time/duration.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import { type DispatchContext, immediately } from "../context.js";
import {
  type Batch,
  type ChangeDelivery,
  type Delivery,
  isChange,
  isMessage,
  isNonEmpty,
  isPoolChange,
  type Retry,
} from "../delivery.js";
import { isStateHandler } from "../handler.js";
import type { CompletedRun } from "../script-runner.js";

/** The delays between two attempts. A handler's source can have a lower maximum. */
const retryDelay = { min: seconds(1), max: seconds(60) } as const;

/** Maximum number of attempts for a `retry:` handler. With backoff, they span about four minutes. */
const maxPrefixAttempts = 10;

/** Maximum number of attempts for a pool's repeat. They are a second apart, because a drain waits. */
const maxRepeatAttempts = 3;

/** Returns how many attempts a delivery gets in total. */
export function getMaxAttempts(delivery: Delivery): number {
  const { handler } = delivery;
  if (handler.isRemoved || delivery.type === "rerun") return 1;
  // A script may fail for good when it is asked to remove a member that it does not have.
  if (isChange(delivery) && delivery.purpose === "undo") return 1;
  if (isRepeat(delivery)) return handler.followsPool ? maxRepeatAttempts : 1;
  if (isPoolChange(delivery) || isStateHandler(handler)) return Number.POSITIVE_INFINITY;
  return handler.hasRetryPrefix ? maxPrefixAttempts : 1;
}

/** Returns when a delivery's backoff ends, if it has one. */
export function getRetryTime(ctx: DispatchContext, delivery: Delivery): Instant {
  const { retry } = delivery;
  if (retry === undefined || retry.backoffLevel === 0) return immediately;
  const maxDelay = getMaxRetryDelay(ctx, delivery);
  return retry.failedAt + computeBackoff([retryDelay.min, maxDelay], retry.backoffLevel - 1);
}

/** Finishes each delivery of a failed run, or schedules its retry. */
export function recordFailure(ctx: DispatchContext, batch: Batch, failedRun: CompletedRun): void {
  const retried = finishUnretried(ctx, batch, failedRun);
  if (!isNonEmpty(retried)) return;
  const [head] = retried;
  const retry: Retry = { failedRun, failedAt: ctx.now(), backoffLevel: 0 };

  if (!isPoolChange(head) || isRepeat(head)) {
    backOff(retried, retry);
    if (isOutOfAttempts(ctx, head)) giveUp(ctx, retried, failedRun);
    else logRetry(ctx, head, retry);
  } else if (batch.length > 1) {
    bisect(retried, retry);
  } else if (isBlockingJoin(head)) {
    // It has had its attempt by itself, so `pruneRetries` drops it.
    backOff(retried, retry);
  } else {
    const waiting = ctx.backlog.changes
      .listForGroup(head.handler.group)
      .filter(
        (other) =>
          other.handler === head.handler &&
          !isRepeat(other) &&
          getRetryTime(ctx, other) > retry.failedAt,
      );
    scheduleBatch(waiting, backOff(retried, retry));
    logRetry(ctx, head, retry);
  }
}

/** Drops the failed deliveries that a reload or a join has made pointless. */
export function pruneRetries({ backlog, log }: DispatchContext): void {
  for (const delivery of backlog.list()) {
    const { handler, retry } = delivery;
    if (retry === undefined) continue;
    const fields = { script: handler.script, run: retry.failedRun.id };
    if (getMaxAttempts(delivery) === 1) {
      log.warn(fields, "handler was changed or removed; no longer retrying its failed run");
      backlog.remove(delivery);
    } else if (delivery.isBackedOff && isBlockingJoin(delivery)) {
      log.warn(fields, "a join supersedes a departure that the handler has failed to apply");
      backlog.remove(delivery);
    }
  }
}

/** Ends the backoff of deliveries, because the cause of their failure may have been fixed. */
export function retryNow(deliveries: readonly Delivery[]): void {
  for (const delivery of deliveries) delivery.resetBackoff();
  for (const [retry, batch] of groupBy(deliveries, (delivery) => delivery.retry)) {
    if (retry !== undefined) scheduleBatch(batch, { ...retry, backoffLevel: 0 });
  }
}

function getMaxRetryDelay(ctx: DispatchContext, delivery: Delivery): Millis {
  if (!isChange(delivery)) return retryDelay.max;
  if (isRepeat(delivery)) return retryDelay.min;
  return ctx.getSource(delivery.handler).getMaxRetryDelay?.(delivery) ?? retryDelay.max;
}

/** Finishes the deliveries of a failed run that are not to be retried, and returns the others. */
function finishUnretried(
  { backlog }: DispatchContext,
  batch: Batch,
  run: CompletedRun,
): readonly Delivery[] {
  const retried: Delivery[] = [];
  for (const delivery of batch) {
    if (isChange(delivery) && wasReplacedDuringRun(delivery)) {
      backlog.finish(delivery, run.id);
      backlog.merger.rebaseSuccessors(delivery);
    } else if (getMaxAttempts(delivery) === 1) {
      backlog.finish(delivery, run.id);
    } else {
      retried.push(delivery);
    }
  }
  return retried;
}

function wasReplacedDuringRun({ purpose, standing, type }: ChangeDelivery): boolean {
  const isNeededBeforeJoin = type === "departure" && purpose === "apply";
  return standing === "obsolete" && !isNeededBeforeJoin;
}

function isRepeat(delivery: Delivery): boolean {
  return isChange(delivery) && delivery.purpose === "repeat";
}

/**
 * Whether a delivery is a pool's departure for which a join is waiting. It can fail for good, as
 * nginx rejects an empty upstream, so it is dropped once it has failed by itself.
 */
function isBlockingJoin(delivery: Delivery): boolean {
  return (
    delivery.type === "departure" && isPoolChange(delivery) && delivery.standing === "obsolete"
  );
}

function bisect(batch: Batch, retry: Retry): void {
  const middle = Math.ceil(batch.length / 2);
  // Each half needs an object of its own to be a batch of its own.
  scheduleBatch(batch.slice(0, middle), { ...retry });
  scheduleBatch(batch.slice(middle), { ...retry });
}

/** Schedules and returns a retry with the batch's next longer delay. */
function backOff(batch: Batch, retry: Retry): Retry {
  for (const delivery of batch) delivery.increaseBackoff();
  const delayed = { ...retry, backoffLevel: batch[0].backoffs };
  scheduleBatch(batch, delayed);
  return delayed;
}

function scheduleBatch(batch: readonly Delivery[], retry: Retry): void {
  for (const delivery of batch) delivery.scheduleRetry(retry);
}

function isOutOfAttempts(ctx: DispatchContext, delivery: Delivery): boolean {
  if (delivery.attempts >= getMaxAttempts(delivery)) return true;
  // Nobody would receive the response to a query after its deadline.
  if (!isMessage(delivery) || delivery.event.kind !== "query") return false;
  return delivery.event.deadline <= getRetryTime(ctx, delivery);
}

function giveUp(ctx: DispatchContext, batch: Batch, failedRun: CompletedRun): void {
  const [head] = batch;
  const { group, script } = head.handler;
  for (const delivery of batch) ctx.backlog.finish(delivery, failedRun.id);
  // A query or a repeat is given up within seconds, which is no sign of an outage.
  if (head.type !== "query" && !isRepeat(head)) restartRetries(ctx, group);
  ctx.journal.getStats({ script, kind: "event" }).counts.givenUp += 1;
  const event = isChange(head) ? head.change.kind : head.type;
  ctx.log.error({ script, event }, "handler failed after all retries; dropping event");
}

/**
 * Queues a group's failed deliveries afresh once one batch has run out of attempts. They are retried
 * side by side, so a single outage would otherwise expire them all.
 */
function restartRetries({ backlog }: DispatchContext, group: string): void {
  for (const delivery of backlog.listFailed(group)) {
    if (!isPoolChange(delivery)) delivery.resetAttempts();
  }
}

function logRetry(ctx: DispatchContext, delivery: Delivery, { failedAt }: Retry): void {
  const { script, stateSpec } = delivery.handler;
  const fields = { script, retryIn: formatDuration(getRetryTime(ctx, delivery) - failedAt) };
  if (stateSpec === undefined) ctx.log.warn(fields, "handler failed; retrying");
  else ctx.log.warn({ filter: stateSpec.filter, ...fields }, "state handler failed; retrying");
}
