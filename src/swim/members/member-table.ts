import { type RandomSource, randomIntBelow } from "../../base/random.ts";
import type { MemberRecordTable } from "../../base/record-map.ts";
import type { Bytes, Instant, Millis } from "../../base/units.ts";
import type { NodeState } from "../../wire/swim-messages.ts";
import {
  isDeadOrLeft,
  type MemberRecord,
  type ReadonlyMemberRecord,
  type SwimMember,
} from "./member.ts";
import { createMemberStore, type ProbeOrderList } from "./member-store.ts";
import { ProbeOrder } from "./probe-order.ts";

/**
 * How long dead and left members stay in the table, as a multiple of `gossipToTheDeadTime`. It is
 * long enough that a member that restarts can still learn from a push/pull that it was declared
 * dead, and refute that.
 */
const retentionMult = 10;

/** The member table, including the local node, and its probe order. */
export class MemberTable {
  /** Bounded by `capacity`. Dead and left members are kept until they are reaped. */
  readonly #records: MemberRecordTable<MemberRecord>;
  readonly #ring: ProbeOrderList;
  readonly #probeOrder: ProbeOrder;
  /** No dead or left member departed before this time, so {@link reap} can often skip its scan. */
  #earliestDeparture: Instant = Number.POSITIVE_INFINITY;
  /**
   * The protocol versions of the first member. They are common to all members unless
   * `#versionsDiffer` is set.
   */
  #commonVersions: Bytes | undefined;
  #versionsDiffer = false;
  #activeCount: number;
  readonly #random: RandomSource;
  readonly #capacity: number;

  constructor(random: RandomSource, capacity: number, { records, ring } = createMemberStore()) {
    this.#random = random;
    this.#capacity = capacity;
    this.#records = records;
    this.#ring = ring;
    this.#probeOrder = new ProbeOrder(ring, random);
    this.#activeCount = ring.length;
    this.#commonVersions = ring.length > 0 ? ring.at(0).versions : undefined;
  }

  /** Number of members in any state. */
  get totalCount(): number {
    return this.#ring.length;
  }

  /** Number of alive or suspect members, including the local node. */
  get activeCount(): number {
    return this.#activeCount;
  }

  get isFull(): boolean {
    return this.#ring.length >= this.#capacity;
  }

  get commonVersions(): Bytes | undefined {
    return this.#versionsDiffer ? undefined : this.#commonVersions;
  }

  /**
   * Returns a member's read-only record, which may be shared with other simulated nodes. The first
   * call to `getMutable` may replace it with a copy.
   */
  get(name: string): ReadonlyMemberRecord | undefined {
    return this.#records.get(name);
  }

  /** Returns a mutable record for a known member. Its identity is stable from then on. */
  getMutable(member: ReadonlyMemberRecord): MemberRecord {
    return this.#records.getMutable(member.name, member);
  }

  all(): Iterable<ReadonlyMemberRecord> {
    return this.#records.values();
  }

  /** Adds a member that is not in the table yet. */
  add(record: MemberRecord): void {
    this.#records.set(record.name, record);
    this.#ring.push(record);
    this.setVersions(record, record.versions);
    if (!isDeadOrLeft(record)) this.#activeCount += 1;
  }

  /**
   * Sets a member's versions. They are compared by identity, so equal arrays must be interned (see
   * alive.ts).
   */
  setVersions(record: MemberRecord, versions: Bytes): void {
    record.versions = versions;
    this.#commonVersions ??= versions;
    if (versions !== this.#commonVersions) this.#versionsDiffer = true;
  }

  /** Sets a member's state and, if it changed, updates `changedAt`. */
  setState(record: MemberRecord, state: NodeState, now: Instant): void {
    if (record.state === state) return;
    if (!isDeadOrLeft(record)) this.#activeCount -= 1;
    record.state = state;
    record.changedAt = now;
    if (isDeadOrLeft(record)) this.#earliestDeparture = Math.min(this.#earliestDeparture, now);
    else this.#activeCount += 1;
  }

  /** Returns the next member to probe, or undefined if no other member is active. */
  nextToProbe(local: SwimMember): ReadonlyMemberRecord | undefined {
    if (this.#activeCount <= (isDeadOrLeft(local) ? 0 : 1)) return undefined;
    return this.#probeOrder.next(
      this.#activeCount,
      (member) => member !== local && !isDeadOrLeft(member),
    );
  }

  /**
   * Removes the members that have been dead or left for more than {@link retentionMult} times
   * `gossipToTheDeadTime`, and returns their names.
   *
   * memberlist 0.2.2 reaps dead nodes after `gossipToTheDeadTime` but keeps left nodes forever, so
   * short-lived members inflate the cluster size that scales timeouts and retransmits. Newer
   * versions reap both. If a node then rejoins through a peer that has reaped it, it never learns
   * that other members still consider it dead, and those members ignore its alive message at
   * incarnation 1. To avoid this, we accept any incarnation after `gossipToTheDeadTime` if the
   * member responds (see alive.ts), but keep the record in push/pulls for much longer.
   */
  reap(now: Instant, local: SwimMember, gossipToTheDeadTime: Millis): string[] {
    const cutoff = now - retentionMult * gossipToTheDeadTime;
    const reaped: string[] = [];
    if (this.#earliestDeparture >= cutoff) return reaped;
    this.#earliestDeparture = Number.POSITIVE_INFINITY;
    // Scan backwards, because a removal moves only members from later positions.
    for (let index = this.#ring.length - 1; index >= 0; index -= 1) {
      const member = this.#ring.at(index);
      if (member === local || !isDeadOrLeft(member)) continue;
      if (member.changedAt >= cutoff) {
        this.#earliestDeparture = Math.min(this.#earliestDeparture, member.changedAt);
        continue;
      }
      this.#probeOrder.removeAt(index);
      this.#records.delete(member.name);
      reaped.push(member.name);
    }
    return reaped;
  }

  /**
   * Returns a uniform random sample of up to `count` distinct members that pass `filter`.
   *
   * It returns fewer than `count` only if no more members are eligible, as the latest memberlist
   * does in small clusters. Older versions may miss eligible members and so lose transmissions. The
   * list is not copied, and only as many members as needed are examined.
   */
  sample(count: number, filter: (member: ReadonlyMemberRecord) => boolean): ReadonlyMemberRecord[] {
    const picked: ReadonlyMemberRecord[] = [];
    /** A sparse Fisher-Yates shuffle that records only the indexes it has swapped. */
    const moved = new Map<number, number>();
    for (
      let remaining = this.#ring.length;
      remaining > 0 && picked.length < count;
      remaining -= 1
    ) {
      const index = randomIntBelow(this.#random, remaining);
      const member = this.#ring.at(moved.get(index) ?? index);
      moved.set(index, moved.get(remaining - 1) ?? remaining - 1);
      if (filter(member)) picked.push(member);
    }
    return picked;
  }
}
