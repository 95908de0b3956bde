import type { MemberEventKind } from "../../../base/cluster/member.ts";
import {
  type Batch,
  type ChangeDelivery,
  type Delivery,
  isChange,
  isMessage,
  isPoolChange,
} from "../delivery.ts";
import { isStateHandler } from "../handler.ts";

/** What a group remembers of its last turn, so that no kind of work starves another. */
export interface TurnHistory {
  readonly wasRetry: boolean;
  /** Whether another first attempt has gone ahead of a member change that was ready. */
  readonly hasSkippedChange: boolean;
}

export interface Turn {
  readonly batch: Batch;
  /** The lowest ID among the deliveries from which the batch was selected. */
  readonly oldestEventId: number;
  /** The argument for the group's next call of {@link selectTurn}, if the batch is run. */
  readonly history: TurnHistory;
}

/** The first delivery of each kind of work that is ready. */
interface Candidates {
  readonly rerun: Delivery | undefined;
  readonly expedited: ChangeDelivery | undefined;
  readonly newChange: ChangeDelivery | undefined;
  readonly newMessage: Delivery | undefined;
  readonly retry: Delivery | undefined;
}

const noHistory: TurnHistory = { wasRetry: false, hasSkippedChange: false };

/** The order of a pool's changes within a round. */
const kindsByUrgency: readonly MemberEventKind[] = [
  "member-failed",
  "member-leave",
  "member-join",
  "member-update",
];

/** Selects a group's next batch from the deliveries that may start, if there are any. */
export function selectTurn(
  deliveries: readonly Delivery[],
  last: TurnHistory = noHistory,
): Turn | undefined {
  const ready = deliveries.toSorted((a, b) => a.eventId - b.eventId);
  const [oldest] = ready;
  const candidates = findCandidates(ready);
  const head = selectHead(candidates, last);
  if (head === undefined || oldest === undefined) return undefined;

  // The batch takes every ready change of its kind along, even past older changes of other kinds.
  // `ChangeOrder` has held back those for which that would be wrong.
  const others = ready.filter((other) => other !== head && canShareRun(head, other));
  const history = advanceHistory(last, head, candidates);
  return { batch: [head, ...others], oldestEventId: oldest.eventId, history };
}

function advanceHistory(last: TurnHistory, head: Delivery, { newChange }: Candidates): TurnHistory {
  const wasRetry = head.state === "failed";
  const leavesChangeWaiting = newChange !== undefined && newChange !== head;
  if (!leavesChangeWaiting) return { wasRetry, hasSkippedChange: false };

  // A retry uses up neither the turn of the changes nor that of the messages.
  if (wasRetry) return { wasRetry, hasSkippedChange: last.hasSkippedChange };

  return { wasRetry, hasSkippedChange: true };
}

function findCandidates(ready: readonly Delivery[]): Candidates {
  const queued = ready.filter(({ state }) => state === "queued");
  const failed = ready.filter(({ state }) => state === "failed");
  const expedited = ready.filter(isChange).filter(({ isExpedited }) => isExpedited);
  return {
    rerun: queued.find(({ type }) => type === "rerun"),
    expedited: findFirst(expedited, compareHandlers),
    newChange: findFirst(queued.filter(isChange), compareNewChanges),
    newMessage: queued.find(isMessage),
    retry: findFirst(failed, compareRetries),
  };
}

function selectHead(candidates: Candidates, last: TurnHistory): Delivery | undefined {
  const { expedited, newChange, rerun, retry } = candidates;
  // An operator is waiting for the result.
  if (rerun !== undefined) return rerun;

  // The proxy is about to lose its last server, or lacks one between an undo and its join.
  if (expedited !== undefined) return expedited;

  // A departed server gets requests until its script has run, so it goes before retries and messages.
  if (newChange?.type === "departure" && isPoolChange(newChange)) return newChange;

  // Retries and first attempts alternate, because either can keep coming forever.
  const firstAttempt = selectFirstAttempt(candidates, last);
  if (last.wasRetry) return firstAttempt ?? retry;
  return retry ?? firstAttempt;
}

function selectFirstAttempt(
  { newChange, newMessage }: Candidates,
  last: TurnHistory,
): Delivery | undefined {
  if (newChange === undefined || newMessage === undefined) return newChange ?? newMessage;

  // A change waits behind at most one message, however many have arrived before it.
  if (last.hasSkippedChange) return newChange;

  return newChange.eventId < newMessage.eventId ? newChange : newMessage;
}

function compareNewChanges(a: ChangeDelivery, b: ChangeDelivery): number {
  const serfOrder = a.eventId - b.eventId || compareHandlers(a, b);
  if (!isPoolChange(a)) return serfOrder;

  // A pool's departure passes the joins that have arrived during the same run, and no older ones, so
  // that joins and departures take turns.
  if (a.round !== b.round) return a.round - b.round;
  const urgency = kindsByUrgency.indexOf(a.change.kind) - kindsByUrgency.indexOf(b.change.kind);
  return urgency || serfOrder;
}

function compareRetries(a: Delivery, b: Delivery): number {
  // The failure of any other retry would postpone an outage's trial.
  const isTrial = ({ retry }: Delivery): boolean => retry?.outageStep === "trial";
  if (isTrial(a) !== isTrial(b)) return isTrial(a) ? -1 : 1;

  // A departed server is still getting requests.
  const isDeparture = ({ type }: Delivery): boolean => type === "departure";
  if (isDeparture(a) !== isDeparture(b)) return isDeparture(a) ? -1 : 1;

  // The halves of a failed batch are more likely to succeed than what has been backed off.
  if (a.isBackedOff !== b.isBackedOff) return a.isBackedOff ? 1 : -1;

  return (a.retry?.failedAt ?? 0) - (b.retry?.failedAt ?? 0);
}

function compareHandlers(a: Delivery, b: Delivery): number {
  return a.handler.index - b.handler.index;
}

function canShareRun(a: Delivery, b: Delivery): boolean {
  if (!isChange(a) || !isChange(b)) return false;
  if (a.handler !== b.handler || a.retry !== b.retry) return false;
  // One list applies changes of every kind.
  if (isStateHandler(a.handler)) return true;
  return a.change.kind === b.change.kind && a.purpose === b.purpose;
}

/** Returns the item that a stable sort would put first. */
function findFirst<Item>(
  items: readonly Item[],
  compare: (a: Item, b: Item) => number,
): Item | undefined {
  if (items.length === 0) return undefined;
  return items.reduce((first, item) => (compare(item, first) < 0 ? item : first));
}
