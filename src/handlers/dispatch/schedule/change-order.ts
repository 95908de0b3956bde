import { formatDuration } from "../../../base/time/duration.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import { type DispatchContext, findLockHolder } from "../context.js";
import type { ChangeBatch, ChangeDelivery } from "../delivery.js";
import { indexDepartures } from "../queue/departure-index.js";

/** How long a change waits for a run of another group. */
const waitLimits = { departure: seconds(2), join: seconds(10), update: seconds(10) } as const;

/**
 * Decides when a member change may start.
 *
 * A change waits only for changes that arrived before it, or that arrived with it and belong to an
 * earlier handler. It holds no lock meanwhile, so the waits cannot form a cycle.
 */
export class ChangeOrder {
  readonly #ctx: DispatchContext;
  #findConflicts = indexDepartures<ChangeDelivery>([]);
  /** The position of the last handler that has a change to attempt. */
  #lastBusyIndex = -1;
  /** When each group's last run ended. */
  readonly runEnds = new Map<string, Instant>();
  /** The longest limit that each overtaken group has exceeded since it last caught up. */
  readonly #exceededLimits = new Map<string, Millis>();
  /** The warnings that have been logged. Bounded by the number of pairs of scripts. */
  readonly #warnings = new Set<string>();

  constructor(ctx: DispatchContext) {
    this.#ctx = ctx;
  }

  /** Must be called when the backlog or the runs have changed, before the other methods. */
  refresh(): void {
    const { backlog, runs } = this.#ctx;
    const changes = backlog.changes.list();
    const untried = changes.filter(({ attempts, handler }) => attempts === 0 && !handler.state);
    this.#findConflicts = indexDepartures(changes);
    this.#lastBusyIndex = untried.reduce((last, it) => Math.max(last, it.handler.index), -1);
    for (const group of this.#exceededLimits.keys()) {
      // A script that has timed out is likely to hang again.
      const isBehind =
        [...runs].some(({ handler }) => handler.group === group) ||
        backlog.changes
          .listForGroup(group)
          .some((it) => it.retry?.run.hasTimedOut ?? !this.#isStalled(it));
      if (!isBehind) this.#exceededLimits.delete(group);
    }
  }

  /** Returns infinity if the change waits for something other than the clock. */
  getStartTime(change: ChangeDelivery): Instant {
    if (this.#listPrerequisites(change).length > 0) return Infinity;
    const { handler, isExpedited, retry, server, type } = change;
    // The retry may begin with an undo, during which a later handler would reload without the server.
    if (server && retry && type === "join" && !isExpedited && handler.index < this.#lastBusyIndex)
      return (this.runEnds.get(handler.group) ?? 0) + waitLimits.departure;
    return Math.max(0, ...this.#listAwaited(change).map((it) => this.#getWaitEnd(change, it)));
  }

  /** Records which deliveries a batch overtakes, so that it can be repeated after them. */
  recordStart(batch: ChangeBatch): void {
    for (const change of batch) {
      for (const awaited of this.#listAwaited(change)) this.#recordOvertaking(change, awaited);
      if (change.type === "join" || change.purpose === "undo") continue;
      for (const { followers, handler, type } of this.#listPeers(change))
        if (type === change.type && handler.index < change.handler.index) followers.add(change);
    }
  }

  /**
   * Lists what must succeed or be given up first: the script's own older changes of the member, and
   * the group's departures that would undo a join.
   */
  #listPrerequisites(change: ChangeDelivery): readonly ChangeDelivery[] {
    const { group, script, state } = change.handler;
    const own = this.#listPeers(change).filter((it) => it.handler.script === script);
    const conflicts = change.type === "join" && !state ? this.#findConflicts(change) : [];
    return [
      ...own.filter((it) => precedes(it, change) && change.purpose !== "undo"),
      ...conflicts.filter(
        ({ firstId, handler }) => handler.group === group && firstId <= change.id,
      ),
    ];
  }

  /** Lists the member's changes whose first attempt comes before this one, and can be expected. */
  #listAwaited(change: ChangeDelivery): readonly ChangeDelivery[] {
    const { attempts, handler, id, purpose, type } = change;
    if (attempts > 0 || purpose === "undo") return [];
    return this.#listPeers(change).filter((it) => {
      const isEarlier =
        it.handler.group === handler.group
          ? precedes(it, change)
          : it.handler.index < handler.index && it.id <= id;
      const isRelevant = type !== "departure" || it.type === type;
      return isEarlier && isRelevant && it.attempts === 0 && !this.#isStalled(it);
    });
  }

  /** Lists the deliveries for the same member. State handlers take no part in the order. */
  #listPeers({ handler, key }: ChangeDelivery): readonly ChangeDelivery[] {
    return this.#ctx.backlog.changes.list(key).filter((it) => !handler.state && !it.handler.state);
  }

  #isStalled(change: ChangeDelivery): boolean {
    return this.#listPrerequisites(change).some((it) => it.retry?.backoffs || this.#isStalled(it));
  }

  #getWaitEnd(change: ChangeDelivery, { handler }: ChangeDelivery): Instant {
    if (handler.group === change.handler.group) return Infinity;
    const limit = waitLimits[change.type];
    if (change.isExpedited || limit <= (this.#exceededLimits.get(handler.group) ?? 0)) return 0;
    const run = findLockHolder(this.#ctx, handler);
    if (run === undefined) return Infinity;
    // A departure is repeated, so it loses nothing by overtaking early. A join is not.
    if (change.type === "departure") return run.retry ? 0 : run.startedAt + limit;
    return Math.max(run.startedAt, change.queuedAt) + limit;
  }

  #recordOvertaking(change: ChangeDelivery, { handler }: ChangeDelivery): void {
    const limit = waitLimits[change.type];
    const run = findLockHolder(this.#ctx, handler);
    if (run === undefined || this.#ctx.now() < run.startedAt + limit) return;
    const exceeded = this.#exceededLimits.get(handler.group) ?? 0;
    this.#exceededLimits.set(handler.group, Math.max(exceeded, limit));
    const waited = formatDuration(limit);
    const fields = { slow: run.handler.script, next: change.handler.script, waited };
    if (this.#warnings.has(JSON.stringify(fields))) return;
    this.#warnings.add(JSON.stringify(fields));
    this.#ctx.log.warn(
      fields,
      'handler is slow; starting the next one without waiting for it. If their order matters, configure them as one handler: "first && second"',
    );
  }
}

/** Whether Serf would deliver `a` before `b`. */
function precedes(a: ChangeDelivery, b: ChangeDelivery): boolean {
  return (a.id - b.id || a.handler.index - b.handler.index) < 0;
}
