// A pool's failed batch is bisected at once, so that a member that makes a script fail does not hold
// back the others. The changes that fail by themselves are backed off, and retried as one batch.

import { groupBy } from "../../../base/collections.js";
import { computeBackoff } from "../../../base/time/backoff.js";
import { formatDuration } from "../../../base/time/duration.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import type { DispatchContext } from "../context.js";
import type { Batch, ChangeDelivery, Delivery, Retry } from "../delivery.js";

/** The longest delay between two attempts, unless a handler's source has a shorter one. */
const maxRetryDelay: Millis = seconds(60);

/** Maximum number of attempts for a `retry:` handler. With backoff, they span about four minutes. */
const maxAttempts = 10;

/** Whether a delivery gets another attempt after it has failed this many times. */
export function isRetried(delivery: Delivery, failures = 0): boolean {
  const { isRemoved, retries, state } = delivery.handler;
  if (isRemoved || delivery.type === "rerun" || ("member" in delivery && delivery.purpose))
    return false;
  return isPoolChange(delivery) || state !== undefined || (retries && failures < maxAttempts);
}

/** Returns when a delivery's next attempt is due. */
export function getRetryTime(delivery: Delivery): Instant {
  const { handler, retry } = delivery;
  if (!retry?.backoffs) return 0;
  const max = "member" in delivery ? handler.source.getMaxRetryDelay?.(delivery) : undefined;
  return retry.failedAt + computeBackoff([seconds(1), max ?? maxRetryDelay], retry.backoffs - 1);
}

export function recordFailure(ctx: DispatchContext, batch: Batch, run: Retry["run"]): void {
  const retry = { run, failedAt: ctx.now(), backoffs: 0 };
  // A join does not replace a departure until that has been tried by itself.
  const isReplaced = (it: Delivery): it is ChangeDelivery =>
    "member" in it && it.isObsolete === true && it.type !== "departure";
  const retried = batch.filter((it) => isRetried(it) && !isReplaced(it));
  for (const it of batch) if (!retried.includes(it)) ctx.backlog.finish(it, run.id);
  for (const it of batch.filter(isReplaced)) ctx.backlog.changes.rebaseSuccessors(it);
  const [first, ...rest] = retried;
  if (first === undefined) return;
  if (isPoolChange(first) && batch.length > 1) {
    const middle = Math.ceil(retried.length / 2);
    setRetry(retried.slice(0, middle), retry);
    setRetry(retried.slice(middle), { ...retry });
  } else if (yieldsToJoin(first)) first.retry = { ...retry, backoffs: 1 };
  else backOff(ctx, [first, ...rest], retry);
}

/** Drops the failed deliveries that a reload or a join has made pointless. */
export function pruneRetries({ backlog, log }: DispatchContext): void {
  for (const delivery of backlog.list()) {
    const { handler, retry } = delivery;
    if (retry === undefined) continue;
    const fields = { script: handler.script, run: retry.run.id };
    if (!isRetried(delivery))
      log.warn(fields, "handler was changed or removed; no longer retrying its failed run");
    else if (retry.backoffs > 0 && yieldsToJoin(delivery))
      log.warn(fields, "a join supersedes a departure that the handler has failed to apply");
    else continue;
    backlog.remove(delivery);
  }
}

/** Ends the backoff of deliveries, because the cause of their failure may have been fixed. */
export function retryNow(deliveries: readonly Delivery[]): void {
  for (const it of deliveries) it.backoffs = 0;
  for (const [retry, batch] of groupBy(deliveries, (it) => it.retry))
    if (retry !== undefined) setRetry(batch, { ...retry, backoffs: 0 });
}

function backOff({ backlog, journal, log }: DispatchContext, batch: Batch, retry: Retry): void {
  const [first] = batch;
  const { script, state } = first.handler;
  for (const it of batch) it.backoffs += 1;
  const others = (isPoolChange(first) ? backlog.changes.list() : []).filter(
    (it) => it.handler === first.handler && getRetryTime(it) > retry.failedAt,
  );
  setRetry([...batch, ...others], { ...retry, backoffs: first.backoffs });
  const event = "member" in first ? first : first.event;
  const dueAt = getRetryTime(first);
  const fields = { script, retryIn: formatDuration(dueAt - retry.failedAt) };
  if (!isRetried(first, first.attempts) || (event?.kind === "query" && event.deadline <= dueAt)) {
    for (const it of batch) backlog.finish(it, retry.run.id);
    if (event?.kind !== "query") restartRetries(backlog.list(), first.handler.group);
    journal.getStats({ script, kind: "event" }).counts.givenUp += 1;
    log.error({ script, event: event?.kind }, "handler failed after all retries; dropping event");
  } else if (state) log.warn({ filter: state.filter, ...fields }, "state handler failed; retrying");
  else log.warn(fields, "handler failed; retrying");
}

/**
 * Queues a group's failed deliveries afresh once one batch has run out of attempts. They are retried
 * side by side, so a single outage would otherwise expire them all.
 */
function restartRetries(deliveries: readonly Delivery[], group: string): void {
  for (const it of deliveries)
    if (it.retry && it.handler.group === group && !isPoolChange(it))
      Object.assign(it, { cause: "retry", retry: undefined, attempts: 0, backoffs: 0 });
}

function setRetry(batch: readonly Delivery[], retry: Retry): void {
  for (const it of batch) Object.assign(it, { retry, failure: retry.run.failure });
}

export function isPoolChange(delivery: Delivery): boolean {
  return "member" in delivery && delivery.server !== undefined;
}

/** A pool's departure can fail for good, as nginx rejects an empty upstream, so a join replaces it. */
function yieldsToJoin(delivery: Delivery): boolean {
  return isPoolChange(delivery) && (delivery as ChangeDelivery).isObsolete === true;
}
