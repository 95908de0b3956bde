import type { Change } from "../change.js";
import { type Arrival, ChangeDelivery, type ChangeOptions } from "../delivery.js";
import type { Handler } from "../handler.js";

/** Maximum number of members with pending changes. The oldest are dropped first. */
const maxMembers = 65_536;

/** The pending member changes of all handlers. Each list is in the order of insertion. */
export class ChangeQueue {
  readonly #all = new Set<ChangeDelivery>();
  readonly #departures = new Set<ChangeDelivery>();
  readonly #byGroup = new Map<string, Set<ChangeDelivery>>();
  readonly #byKey = new Map<string, readonly ChangeDelivery[]>();
  readonly #lastRuns = new Set<ChangeDelivery>();
  /** The groups that have passed each of these queued or running joins. See `repeats.ts`. */
  readonly #passedJoins = new Map<ChangeDelivery, Set<string>>();
  /** How many runs each of a pool's groups has started. */
  readonly #rounds = new Map<string, number>();

  get size(): number {
    return this.#all.size;
  }

  list(): readonly ChangeDelivery[] {
    return [...this.#all];
  }

  /** `key` is that of a {@link Change}. */
  listForMember(key: string): readonly ChangeDelivery[] {
    return this.#byKey.get(key) ?? [];
  }

  listForGroup(group: string): readonly ChangeDelivery[] {
    return [...(this.#byGroup.get(group) ?? [])];
  }

  listDepartures(): readonly ChangeDelivery[] {
    return [...this.#departures];
  }

  /**
   * Lists the running deliveries of removed handlers. They may have left the other lists, so that
   * nothing waits for them, but a newer change must still cancel the repeats of their followers.
   */
  listLastRuns(): readonly ChangeDelivery[] {
    return [...this.#lastRuns];
  }

  /** The delivery is listed until it is removed at the end of its run. */
  addLastRun(delivery: ChangeDelivery): void {
    this.#lastRuns.add(delivery);
  }

  /**
   * Lists the joins of other groups that `group` has passed, and whose first attempt has yet to end. A
   * superseded join is left out, because the change that has replaced it runs the later handlers anyway.
   */
  listPassedJoins(group: string): readonly ChangeDelivery[] {
    return [...this.#passedJoins]
      .filter(([, groups]) => groups.has(group))
      .map(([join]) => join)
      .filter(({ isOnFirstAttempt, standing }) => isOnFirstAttempt && standing !== "superseded");
  }

  addPassedJoin(group: string, join: ChangeDelivery): void {
    const groups = this.#passedJoins.get(join) ?? new Set();
    this.#passedJoins.set(join, groups.add(group));
  }

  /** Queues a change for one handler, without merging it. */
  insert(
    handler: Handler,
    change: Change,
    arrival: Arrival,
    options: ChangeOptions = {},
  ): ChangeDelivery {
    const round = this.getRound(handler.group);
    const delivery = new ChangeDelivery(handler, change, arrival, round, options);
    this.#byKey.set(change.key, [...this.listForMember(change.key), delivery]);
    this.#all.add(delivery);
    this.#addToGroup(delivery);
    if (change.type === "departure") this.#departures.add(delivery);
    return delivery;
  }

  remove(delivery: ChangeDelivery): void {
    this.#all.delete(delivery);
    this.#departures.delete(delivery);
    this.#lastRuns.delete(delivery);
    this.#passedJoins.delete(delivery);
    this.#byGroup.get(delivery.handler.group)?.delete(delivery);
    const rest = this.listForMember(delivery.key).filter((other) => other !== delivery);
    if (rest.length > 0) this.#byKey.set(delivery.key, rest);
    else this.#byKey.delete(delivery.key);
  }

  /** Returns the deliveries of the oldest member, if the queue is over its limit. */
  listExcess(): readonly ChangeDelivery[] {
    if (this.#byKey.size <= maxMembers) return [];
    const [oldest = []] = this.#byKey.values();
    return oldest;
  }

  getRound(group: string): number {
    return this.#rounds.get(group) ?? 0;
  }

  /**
   * Must be called for every run of a pool's script. The run can read the rotation, so it may see the
   * effect of any pending change.
   */
  commitAndStartRound(group: string): void {
    this.#rounds.set(group, this.getRound(group) + 1);
    for (const delivery of this.listForGroup(group)) delivery.commit();
  }

  /** Must be called after a reload, which can move deliveries into other groups. */
  regroup(): void {
    this.#byGroup.clear();
    for (const delivery of this.#all) this.#addToGroup(delivery);
  }

  #addToGroup(delivery: ChangeDelivery): void {
    const { group } = delivery.handler;
    const deliveries = this.#byGroup.get(group) ?? new Set();
    this.#byGroup.set(group, deliveries.add(delivery));
  }
}
