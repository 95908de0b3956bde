import type { Batch, ChangeDelivery, Delivery } from "../delivery.js";

/** What a group has run last. */
export interface Turn {
  readonly batch: Batch;
  readonly wasRetry: boolean;
  /** Whether a user event or query has gone ahead of a waiting member change. */
  readonly isChangeDue: boolean | undefined;
}

/** The order of a pool's changes that have arrived during the same run. */
const kindsByUrgency = ["member-failed", "member-leave", "member-join", "member-update"];

/**
 * Selects a group's next batch from the deliveries that may start, which are sorted by arrival.
 *
 * The oldest goes first, with three exceptions that keep one kind of work from starving another. A
 * member change waits behind at most one message. Retries and first attempts alternate. A pool's
 * departure waits for neither.
 */
export function selectTurn(ready: readonly Delivery[], last: Turn | undefined): Turn {
  const changes = ready.filter((it) => "member" in it);
  const [change] = changes.filter(({ retry }) => !retry).sort(compareChanges);
  const message = ready.find((it) => "event" in it && !it.retry);
  const [retry] = ready.filter((it) => it.retry).sort(compareRetries);
  const [expedited] = changes.filter((it) => it.isExpedited).sort(compareHandlers);
  const urgent = change?.server && change.type === "departure" ? change : undefined;
  const isChangeFirst = change && (!message || change.id < message.id || last?.isChangeDue);
  const untried = isChangeFirst ? change : message;
  const next = last?.wasRetry ? (untried ?? retry) : (retry ?? untried);
  const head = (ready.find(({ type }) => type === "rerun") ??
    expedited ??
    urgent ??
    next) as Delivery;
  return {
    batch: [
      head,
      ...changes.filter((it) => "member" in head && it !== head && isSameBatch(head, it)),
    ],
    wasRetry: head.retry !== undefined,
    isChangeDue: change && (head.retry ? last?.isChangeDue : head !== change),
  };
}

/**
 * A pool's departure passes the joins that have arrived during the same run, and no older ones, so
 * that joins and departures take turns. Without a pool, the order is Serf's.
 */
function compareChanges(a: ChangeDelivery, b: ChangeDelivery): number {
  const urgency = kindsByUrgency.indexOf(a.kind) - kindsByUrgency.indexOf(b.kind);
  return (a.server && (a.round - b.round || urgency)) || a.id - b.id || compareHandlers(a, b);
}

/** Departures go first, and the halves of a failed batch before those that have been backed off. */
function compareRetries(a: Delivery, b: Delivery): number {
  const rank = (it: Delivery): number =>
    (it.type === "departure" ? 0 : 2) + (it.retry?.backoffs ? 1 : 0);
  return rank(a) - rank(b) || (a.retry?.failedAt ?? 0) - (b.retry?.failedAt ?? 0);
}

function compareHandlers(a: Delivery, b: Delivery): number {
  return a.handler.index - b.handler.index;
}

function isSameBatch(a: ChangeDelivery, b: ChangeDelivery): boolean {
  if (a.handler !== b.handler || a.retry !== b.retry) return false;
  return a.handler.state !== undefined || (a.kind === b.kind && a.purpose === b.purpose);
}
