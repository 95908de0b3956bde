import type { Instant } from "../../../base/units.js";
import { tagsEqual } from "../../../serf/tags.js";
import type { Change, ChangeDelivery, Handler } from "../delivery.js";
import { indexDepartures } from "./departure-index.js";

/** Maximum number of members with pending changes. The oldest are dropped first. */
const maxMembers = 65_536;

/** When a change is queued, and how its deliveries differ from the defaults. */
type Arrival = Pick<ChangeDelivery, "id" | "queuedAt"> & Partial<ChangeDelivery>;

/** One change on its way into the queue of a group. */
interface Addition {
  readonly change: Change;
  readonly arrival: Arrival;
  readonly handlers: readonly Handler[];
  readonly isPool: boolean;
  /** The group's earlier deliveries for the member. */
  readonly pending: readonly ChangeDelivery[];
}

/**
 * The pending member changes of all handlers.
 *
 * The changes of one member are merged within each group, so that its scripts end up with the same
 * list as if they had processed every event, and never see two joins without a departure in between:
 *
 * - A departure replaces pending joins and updates, and a departure of its own kind. It carries the
 *   address and tags that the handler last saw. The other kinds are kept, because a handler may take
 *   only one of them.
 * - A join replaces the script's pending join or update, and stays behind pending departures.
 * - An update is folded into the script's pending join, or else replaces a pending update.
 * - In a pool, a join and a departure cancel each other if no script can have seen the first one.
 */
export class ChangeQueue {
  /** The number of deliveries that were merged into a newer change of the same member. */
  merged = 0;
  readonly #all = new Set<ChangeDelivery>();
  readonly #byKey = new Map<string, readonly ChangeDelivery[]>();
  /** How many runs each group has started. */
  readonly #rounds = new Map<string, number>();

  /** Lists the deliveries of one member, or of all. */
  list(key?: string): readonly ChangeDelivery[] {
    return key === undefined ? [...this.#all] : (this.#byKey.get(key) ?? []);
  }

  listForGroup(group: string, key?: string): readonly ChangeDelivery[] {
    return this.list(key).filter(({ handler }) => handler.group === group);
  }

  /** Queues changes for those of `handlers` that take them. They belong to one group, and joins come last. */
  add(handlers: readonly Handler[], changes: readonly Change[], arrival: Arrival): void {
    if (handlers[0] === undefined) return;
    const { group, source } = handlers[0];
    let findConflicts: ((join: Change) => readonly ChangeDelivery[]) | undefined;
    for (const change of changes) {
      const pending = this.listForGroup(group, change.key);
      const addition = { change, arrival, handlers, isPool: source.isPool, pending };
      if (change.type === "departure") this.#addDeparture(addition);
      else if (change.type === "update") this.#addUpdate(addition);
      else {
        findConflicts ??= indexDepartures(this.#listWithFollowers(group));
        this.#addJoin(addition, findConflicts(change));
      }
    }
  }

  /** Queues a change for one handler, without merging it. */
  insert(handler: Handler, change: Change, arrival: Arrival): void {
    const { address, before, inheritance, key, kind, member, server, type } = change;
    const own = { address, before, inheritance, key, kind, member, server, type };
    const round = this.#rounds.get(handler.group) ?? 0;
    const progress = { handler, round, cause: "event", attempts: 0, backoffs: 0 } as const;
    const followers = new Set<ChangeDelivery>();
    const delivery = { ...own, ...progress, firstId: arrival.id, followers, ...arrival };
    this.#byKey.set(key, [...this.list(key), delivery]);
    this.#all.add(delivery);
  }

  remove(delivery: ChangeDelivery): void {
    this.#all.delete(delivery);
    const rest = this.list(delivery.key).filter((it) => it !== delivery);
    if (rest.length > 0) this.#byKey.set(delivery.key, rest);
    else this.#byKey.delete(delivery.key);
  }

  /** Returns the deliveries of the oldest member, if the queue is over its limit. */
  listExcess(): readonly ChangeDelivery[] {
    return (this.#byKey.size > maxMembers && this.#byKey.values().next().value) || [];
  }

  /** Must be called for every run. A script that lists the members sees all pending changes. */
  recordRunStart(group: string): void {
    this.#rounds.set(group, (this.#rounds.get(group) ?? 0) + 1);
    for (const delivery of this.listForGroup(group)) delivery.isRevocable = false;
  }

  /** Gives the followers of a finished delivery their change again. */
  repeatForFollowers(delivery: ChangeDelivery, queuedAt: Instant): void {
    for (const follower of delivery.followers) {
      const { handler, key, kind, type } = follower;
      // A follower of a join has hurried it, and gets its own departure again.
      const change = delivery.type === "join" ? follower : delivery;
      const own = this.list(key).filter((it) => it.handler === handler && it.kind === kind);
      if (own.some((it) => !it.isRunning) || handler.isRemoved) continue;
      if (change.isObsolete || delivery.isObsolete) continue;
      const id = Math.max(delivery.id, follower.id);
      const purpose = type === "departure" ? "repeat" : undefined;
      this.insert(handler, { ...change, kind }, { id, firstId: change.firstId, queuedAt, purpose });
    }
  }

  /** Makes the changes that have replaced a failed update refer to what its script last saw. */
  rebaseSuccessors({ address, before, handler, key }: ChangeDelivery): void {
    for (const later of this.listForGroup(handler.group, key)) {
      if (before === undefined || later.address !== address || later.type === "join") continue;
      later[later.type === "update" ? "before" : "member"] = before;
    }
  }

  #addDeparture(addition: Addition): void {
    const { arrival, change, handlers, isPool, pending } = addition;
    const takers = handlers.filter((it) => it.takes(change));
    if (takers.length === 0 && !isPool) return;
    const replaced = this.#supersede(pending.filter(({ type }) => type !== "departure"));
    const purpose = replaced.some((it) => it.isRevocable) ? "repeat" : undefined;
    if (purpose !== undefined && !this.#isQueuedEarlier(addition)) return;
    const member = replaced.find(({ before }) => before !== undefined)?.before ?? change.member;
    const isRevocable = isPool && pending.every(({ type }) => type === "update");
    const settings = { isRevocable, ...arrival };
    for (const handler of takers) {
      const same = pending.filter((it) => it.handler === handler && it.kind === change.kind);
      const earlier = same.find(({ isRunning }) => !isRunning);
      // Another member may still have the address that the earlier departure carries.
      const isObsolete = earlier?.isObsolete === true && earlier.address !== change.address;
      this.#supersede(earlier ? [earlier] : []);
      if (earlier === undefined)
        this.insert(handler, { ...change, member }, { ...settings, purpose });
      else this.insert(handler, earlier, { ...settings, firstId: earlier.firstId, isObsolete });
    }
  }

  #addJoin(addition: Addition, conflicts: readonly ChangeDelivery[]): void {
    const { arrival, change, handlers, isPool, pending } = addition;
    const revocable = pending.filter((it) => it.isRevocable && it.type === "departure");
    const [revoked] = this.#isQueuedEarlier(addition) ? [] : this.#supersede(revocable);
    if (revoked !== undefined && revoked.inheritance === undefined) {
      const update = {
        ...change,
        type: "update",
        kind: "member-update",
        before: revoked.member,
      } as const;
      if (!tagsEqual(revoked.member.tags, change.member.tags))
        this.add(handlers, [update], arrival);
      return;
    }
    for (const it of conflicts) Object.assign(it, { isObsolete: true, isRevocable: false });
    this.#supersede(conflicts.filter(({ purpose }) => purpose === "repeat"));
    const inheritance = change.inheritance ?? revoked?.inheritance;
    const isRevocable = isPool && !inheritance && conflicts.length === 0;
    const takers = handlers.filter((it) => it.takes(change));
    const own = pending.filter((it) => takers.some(({ script }) => script === it.handler.script));
    this.#supersede(own.filter(({ type }) => type !== "departure"));
    for (const it of takers) this.insert(it, change, { inheritance, isRevocable, ...arrival });
  }

  #addUpdate({ arrival, change, handlers, pending }: Addition): void {
    const joins = pending.filter(({ isObsolete, type }) => type === "join" && !isObsolete);
    for (const join of joins) join.member = change.member;
    for (const handler of handlers.filter((it) => it.takes(change))) {
      const updates = this.list(change.key).filter(({ type }) => type === "update");
      // A handler must follow the update of an earlier one, which its join may not.
      const isFolded =
        joins.some((it) => it.handler.script === handler.script && !it.isRunning) &&
        updates.every((it) => it.handler.index > handler.index);
      this.merged += Number(isFolded);
      if (isFolded) continue;
      const [earlier] = this.#supersede(updates.filter((it) => it.handler === handler));
      // The position is kept, so that a member that keeps changing does not starve the handler.
      const { id, queuedAt, backoffs = 0, before = change.before } = earlier ?? arrival;
      this.insert(handler, change, { ...arrival, id, queuedAt, backoffs, before });
    }
  }

  #listWithFollowers(group: string): readonly ChangeDelivery[] {
    const own = this.listForGroup(group);
    return own.concat(own.filter((it) => it.followers.size > 0).flatMap((it) => [...it.followers]));
  }

  /** Whether an earlier group gets the change. A handler that reloads its work must then follow it. */
  #isQueuedEarlier({ arrival, change }: Addition): boolean {
    const peers = this.list(change.key).filter(({ handler }) => handler.state === undefined);
    return peers.some(({ id, type }) => id === arrival.id && type === change.type);
  }

  /** Marks deliveries as obsolete, and removes and returns those that are not running. */
  #supersede(deliveries: readonly ChangeDelivery[]): readonly ChangeDelivery[] {
    for (const delivery of deliveries) delivery.isObsolete = true;
    const waiting = deliveries.filter(({ isRunning }) => !isRunning);
    for (const delivery of waiting) this.remove(delivery);
    this.merged += waiting.length;
    return waiting;
  }
}
