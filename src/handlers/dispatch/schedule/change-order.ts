import { formatDuration } from "../../../base/time/duration.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import type { ChangeType } from "../change.js";
import { blocked, type DispatchContext, findLockHolder, immediately } from "../context.js";
import { type ChangeBatch, type ChangeDelivery, isPoolChange } from "../delivery.js";
import { type Handler, isStateHandler } from "../handler.js";
import { type ConflictFinder, indexDepartures } from "../queue/departure-index.js";
import { followEarlierHandlers, followPassedJoins } from "../queue/repeats.js";

/** What many deliveries need to know about the backlog. Each part is computed on first use. */
interface BacklogSummary {
  findConflicts?: ConflictFinder;
  lastBusyIndex?: number;
  oldestDepartures?: ReadonlyMap<string, number>;
  /** By the group that has passed them. */
  passedHandlers?: Map<string, readonly Handler[]>;
}

/** How long a change waits for a run of another group before it overtakes that group. */
const waitLimits: Readonly<Record<ChangeType, Millis>> = {
  departure: seconds(2),
  join: seconds(10),
  update: seconds(10),
};

/** How long the retry of a pool's join waits for the later handlers. */
const maxUndoDelay: Millis = seconds(2);

/**
 * Decides when a member change may start. It can wait for two kinds of deliveries:
 *
 * - A prerequisite must have succeeded or been given up, however long that takes.
 * - A predecessor must have had its first attempt, as under Serf. One in another group is overtaken
 *   if that group is slow.
 *
 * A change waits only for changes that arrived before it, or that arrived with it and belong to an
 * earlier handler. The exception is a pool's join, which also waits for the joins of earlier handlers
 * that its group has passed. A change holds no lock meanwhile, so the waits cannot form a cycle.
 */
export class ChangeOrder {
  readonly #ctx: DispatchContext;
  #summary: BacklogSummary = {};
  /** When each group's last run ended. */
  readonly #runEnds = new Map<string, Instant>();
  /** The longest limit that each overtaken group has exceeded since it last caught up. */
  readonly #exceededLimits = new Map<string, Millis>();
  /** The warnings that have been logged. Bounded by the number of pairs of scripts. */
  readonly #warnings = new Set<string>();

  constructor(ctx: DispatchContext) {
    this.#ctx = ctx;
  }

  /** Must be called when the backlog or the runs have changed, before the other methods. */
  refresh(): void {
    this.#summary = {};
    for (const group of this.#exceededLimits.keys()) {
      if (!this.#isBehind(group)) this.#exceededLimits.delete(group);
    }
  }

  getStartTime(delivery: ChangeDelivery): Instant {
    const { handler } = delivery;
    if (this.#listPrerequisites(delivery).length > 0) return blocked;

    // Without a pool, a script may keep one value for all members, such as the database's address,
    // which an older departure of any member would erase after the join.
    const isPlainJoin = delivery.type === "join" && !isPoolChange(delivery);
    if (isPlainJoin && this.#followsDeparture(delivery)) return blocked;

    // During an undo, a later handler would reload the proxy without the server.
    if (mayStartWithUndo(delivery) && this.#isLaterHandlerBusy(handler)) {
      return (this.#runEnds.get(handler.group) ?? 0) + maxUndoDelay;
    }

    const overtakingTimes = this.#listAwaitedHandlers(delivery).map((awaited) =>
      this.#getOvertakingTime(delivery, awaited),
    );
    return Math.max(immediately, ...overtakingTimes);
  }

  /** Records what a batch overtakes. */
  recordStart(batch: ChangeBatch): void {
    const { backlog, handlers } = this.#ctx;
    for (const delivery of batch) {
      for (const awaited of this.#listAwaitedHandlers(delivery))
        this.#recordIfSlow(delivery, awaited);
      followEarlierHandlers(backlog.changes, handlers, delivery);
    }
    // The repeat of one member is enough to reload the proxy.
    followPassedJoins(backlog.changes, handlers, batch[0]);
  }

  recordEnd(group: string): void {
    this.#runEnds.set(group, this.#ctx.now());
  }

  /** Whether a group that has been overtaken has yet to catch up. */
  #isBehind(group: string): boolean {
    const { backlog, runs } = this.#ctx;
    if ([...runs].some(({ handler }) => handler.group === group)) return true;
    return backlog.changes.listForGroup(group).some((delivery) => {
      // A script that has timed out is likely to hang again.
      if (delivery.retry !== undefined) return delivery.retry.failedRun.hasTimedOut;
      return !this.#isStalled(delivery);
    });
  }

  #listPrerequisites(delivery: ChangeDelivery): readonly ChangeDelivery[] {
    const { change, eventId, handler, purpose } = delivery;
    // A state handler gets the current list in any order, and an undo goes before its own join.
    if (isStateHandler(handler) || purpose === "undo") return [];

    // A script gets the changes of one member in order.
    const older = this.#listPeers(delivery).filter(
      (peer) => peer.handler.script === handler.script && precedes(peer, delivery),
    );
    if (change.type !== "join") return older;

    // After the join, a departure of the same name or address would remove the new member.
    this.#summary.findConflicts ??= indexDepartures(this.#ctx.backlog.changes.listDepartures());
    const conflicts = this.#summary
      .findConflicts(change)
      .filter(
        (departure) =>
          departure.handler.group === handler.group && departure.firstEventId <= eventId,
      );
    return [...older, ...conflicts];
  }

  #listAwaitedHandlers(delivery: ChangeDelivery): readonly Handler[] {
    const { handler, isOnFirstAttempt, type } = delivery;
    const awaited = this.#listPredecessors(delivery).map((predecessor) => predecessor.handler);
    if (type !== "join" || !isOnFirstAttempt) return awaited;

    // This join may have cancelled the repeat that was to reload the proxy after a passed join.
    const passed = this.#listPassedHandlers(handler.group);
    return [...awaited, ...passed.filter(({ index }) => index < handler.index)];
  }

  /** Lists the handlers that are about to try a join that a group has passed. */
  #listPassedHandlers(group: string): readonly Handler[] {
    this.#summary.passedHandlers ??= new Map();
    const known = this.#summary.passedHandlers.get(group);
    if (known !== undefined) return known;

    const joins = this.#ctx.backlog.changes.listPassedJoins(group);
    const handlers = [...new Set(joins.map(({ handler }) => handler))];
    this.#summary.passedHandlers.set(group, handlers);
    return handlers;
  }

  #listPredecessors(delivery: ChangeDelivery): readonly ChangeDelivery[] {
    const { eventId, handler, isOnFirstAttempt, purpose, type } = delivery;
    if (isStateHandler(handler) || purpose === "undo" || !isOnFirstAttempt) return [];
    return this.#listPeers(delivery).filter((peer) => {
      // The join or update of a member that has since departed is not worth waiting for.
      if (type === "departure" && peer.type !== "departure") return false;
      const comesFirst =
        peer.handler.group === handler.group
          ? precedes(peer, delivery)
          : peer.handler.index < handler.index && peer.eventId <= eventId;
      return comesFirst && peer.isOnFirstAttempt && !this.#isStalled(peer);
    });
  }

  /** Whether a later event handler has a change on its first attempt. */
  #isLaterHandlerBusy({ index }: Handler): boolean {
    this.#summary.lastBusyIndex ??= this.#ctx.backlog.changes
      .list()
      .filter(({ handler, isOnFirstAttempt }) => isOnFirstAttempt && !isStateHandler(handler))
      .reduce((last, { handler }) => Math.max(last, handler.index), -1);
    return index < this.#summary.lastBusyIndex;
  }

  /** Whether the group has an older departure, of any member, whose first attempt is to come. */
  #followsDeparture({ eventId, handler }: ChangeDelivery): boolean {
    this.#summary.oldestDepartures ??= this.#findOldestDepartures();
    const oldest = this.#summary.oldestDepartures.get(handler.group);
    return oldest !== undefined && oldest < eventId;
  }

  /** Returns the lowest event ID of those departures for each group. */
  #findOldestDepartures(): ReadonlyMap<string, number> {
    const oldest = new Map<string, number>();
    for (const departure of this.#ctx.backlog.changes.listDepartures()) {
      const { firstEventId, handler, isOnFirstAttempt } = departure;
      if (!isOnFirstAttempt || this.#isStalled(departure)) continue;
      oldest.set(handler.group, Math.min(firstEventId, oldest.get(handler.group) ?? firstEventId));
    }
    return oldest;
  }

  /** Lists the deliveries for the same member to all event handlers. */
  #listPeers({ key }: ChangeDelivery): readonly ChangeDelivery[] {
    const { changes } = this.#ctx.backlog;
    return changes.listForMember(key).filter(({ handler }) => !isStateHandler(handler));
  }

  /** Whether a delivery is stuck behind a backoff, which must not hold up other scripts. */
  #isStalled(delivery: ChangeDelivery): boolean {
    return this.#listPrerequisites(delivery).some(
      (prerequisite) => prerequisite.isBackedOff || this.#isStalled(prerequisite),
    );
  }

  /** Returns when a delivery stops waiting for the handler of a predecessor. */
  #getOvertakingTime(delivery: ChangeDelivery, awaited: Handler): Instant {
    if (awaited.group === delivery.handler.group) return blocked;
    if (delivery.isExpedited) return immediately;

    // Waiting again for a group that is known to be slow would delay every change.
    const limit = waitLimits[delivery.type];
    if (limit <= (this.#exceededLimits.get(awaited.group) ?? 0)) return immediately;

    // The limit applies to each run, and the handler has yet to start one.
    const run = findLockHolder(this.#ctx, awaited);
    if (run === undefined) return blocked;

    // A join is not repeated, so it waits for the full limit even if the run is older than it.
    if (delivery.type !== "departure") return Math.max(run.startedAt, delivery.queuedAt) + limit;

    // A departure is urgent and can be repeated, so it does not wait for a script that is failing.
    if (run.retry !== undefined) return immediately;
    return run.startedAt + limit;
  }

  #recordIfSlow(delivery: ChangeDelivery, overtaken: Handler): void {
    const limit = waitLimits[delivery.type];
    const run = findLockHolder(this.#ctx, overtaken);
    if (run === undefined || this.#ctx.now() < run.startedAt + limit) return;
    const exceeded = this.#exceededLimits.get(overtaken.group) ?? 0;
    this.#exceededLimits.set(overtaken.group, Math.max(exceeded, limit));

    const waited = formatDuration(limit);
    const fields = { slow: run.handler.script, next: delivery.handler.script, waited };
    if (this.#warnings.has(JSON.stringify(fields))) return;
    this.#warnings.add(JSON.stringify(fields));
    this.#ctx.log.warn(
      fields,
      'handler is slow; starting the next one without waiting for it. If their order matters, configure them as one handler: "first && second"',
    );
  }
}

/** Whether a delivery is a pool's failed join whose undo has not been queued yet. */
export function mayStartWithUndo(delivery: ChangeDelivery): boolean {
  const { state, type, urgency } = delivery;
  return isPoolChange(delivery) && type === "join" && state === "failed" && urgency !== "undo";
}

/** Whether Serf would deliver `a` before `b`. */
function precedes(a: ChangeDelivery, b: ChangeDelivery): boolean {
  if (a.eventId !== b.eventId) return a.eventId < b.eventId;
  return a.handler.index < b.handler.index;
}
