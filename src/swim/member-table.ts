import { type RandomSource, randomIntBelow } from "../base/random.js";
import type { MemberRecordTable } from "../base/record-map.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import type { NodeState } from "../wire/swim-messages.js";
import {
  isDeadOrLeft,
  type MemberRecord,
  type ReadonlyMemberRecord,
  type SwimMember,
} from "./member.js";
import { createMemberStore, type ProbeOrderList } from "./member-store.js";

/**
 * How long dead and left members stay in the table, as a multiple of `gossipToTheDeadTime`. It is
 * long enough that a member that restarts can still learn from a push/pull that it was declared
 * dead, and refute that.
 */
const retentionMult = 10;

/**
 * The member table, including the local node, and its probe order.
 *
 * The order is reshuffled every round, so each member is probed once per round at an unpredictable
 * time (SWIM section 4.3). The Fisher-Yates shuffle runs incrementally, one step per probe, so a
 * new member is probed at a random point in the rest of the round. This also saves memory in the
 * simulator, where nodes share an initial member list and store only the positions that the shuffle
 * has changed.
 */
export class MemberTable {
  /** Bounded by `capacity`. Dead and left members are kept until they are reaped. */
  readonly #records: MemberRecordTable<MemberRecord>;
  readonly #ring: ProbeOrderList;
  /**
   * The protocol versions of the first member. They are common to all members unless
   * `#versionsDiffer` is set.
   */
  #commonVersions: Bytes | undefined;
  #versionsDiffer = false;
  /** Index of the next member to probe. Those before it have been probed in this round. */
  #cursor = 0;
  #activeCount: number;
  readonly #random: RandomSource;
  readonly #capacity: number;

  constructor(random: RandomSource, capacity: number, { records, ring } = createMemberStore()) {
    this.#random = random;
    this.#capacity = capacity;
    this.#records = records;
    this.#ring = ring;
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
    if (!isDeadOrLeft(record)) this.#activeCount += 1;
  }

  /**
   * Returns the next member to probe, or undefined if there is none. Each round starts by reaping
   * members that have been dead or left for more than {@link retentionMult} times
   * `gossipToTheDeadTime`.
   *
   * memberlist 0.2.2 reaps dead nodes after `gossipToTheDeadTime` but keeps left nodes forever, so
   * short-lived members inflate the cluster size that scales timeouts and retransmits. Newer
   * versions reap both. If a node then rejoins through a peer that has reaped it, it never learns
   * that other members still consider it dead, and those members ignore its alive message at
   * incarnation 1. To avoid this, we accept any incarnation after `gossipToTheDeadTime` ({@link
   * evaluateAliveMessage}) but keep the record in push/pulls for much longer.
   */
  nextToProbe(
    now: Instant,
    local: SwimMember,
    gossipToTheDeadTime: Millis,
  ): ReadonlyMemberRecord | undefined {
    const ring = this.#ring;
    for (let checked = 0; checked < ring.length; checked += 1) {
      if (this.#cursor >= ring.length) this.#startRound(now, local, gossipToTheDeadTime);
      const remaining = ring.length - this.#cursor;
      ring.swap(this.#cursor, this.#cursor + randomIntBelow(this.#random, remaining));
      const member = ring.at(this.#cursor);
      this.#cursor += 1;
      if (member !== local && !isDeadOrLeft(member)) return member;
    }
    return undefined;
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

  #startRound(now: Instant, local: SwimMember, gossipToTheDeadTime: Millis): void {
    this.#cursor = 0;
    const retention = retentionMult * gossipToTheDeadTime;
    const shouldRetain = (member: MemberRecord): boolean =>
      member === local || !isDeadOrLeft(member) || now - member.changedAt <= retention;
    if (this.#activeCount < this.totalCount) {
      for (const member of this.all()) if (!shouldRetain(member)) this.#records.delete(member.name);
    }
    this.#ring.retain(shouldRetain);
  }
}
