import { intBelow, type Random } from "../base/random.js";
import type { RecordMap } from "../base/record-map.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import type { RemoteState } from "../wire/swim-messages.js";
import { isGone, type KnownMember, type MemberRecord, type SwimMember } from "./member.js";
import { emptyStore, type Ring } from "./member-store.js";

/** How long a member that is gone stays in the table; a cluster's restarts take less. */
const graceTimesRemembered = 10;

/**
 * All members that we know of, the local one included, in the order in which they are probed.
 *
 * The order is random and drawn anew with every round, so that each member is probed once a round and
 * no member can tell when (SWIM section 4.3). It is drawn one by one, as the round goes on (Fisher and
 * Yates): so a new member, wherever it is put, comes at a random time of what is left of the round, and
 * one that is known from the beginning needs no place of its own before its turn.
 */
export class Members {
  /** As many as `capacity` allows; names are kept until they are purged. */
  readonly #records: RecordMap<MemberRecord>;
  readonly #ring: Ring;
  /** PMin, PMax, PCur, DMin, DMax, DCur of all members that there ever were; undefined if they differ. */
  #commonVersions: Bytes | undefined;
  #versionsDiffer = false;
  /** The members before it were probed in this round. */
  #cursor = 0;
  #here: number;
  readonly #random: Random;
  readonly #capacity: number;

  constructor(random: Random, capacity: number, { records, ring } = emptyStore()) {
    this.#random = random;
    this.#capacity = capacity;
    this.#records = records;
    this.#ring = ring;
    this.#here = ring.length;
    this.#commonVersions = ring.length > 0 ? ring.at(0).versions : undefined;
  }

  /** Whatever their state. */
  get known(): number {
    return this.#ring.length;
  }

  /** Alive or suspect, the local member included. */
  get here(): number {
    return this.#here;
  }

  get full(): boolean {
    return this.#ring.length >= this.#capacity;
  }

  get commonVersions(): Bytes | undefined {
    return this.#versionsDiffer ? undefined : this.#commonVersions;
  }

  /** To be read only: others may share it. It may be another object once it has changed. */
  get(name: string): KnownMember | undefined {
    return this.#records.get(name);
  }

  /** The record of a known member to write to; from then on it stays the same. */
  own(known: KnownMember): MemberRecord {
    return this.#records.writable(known.name, known);
  }

  all(): Iterable<KnownMember> {
    return this.#records.values();
  }

  /** A member that is not known. */
  add(record: MemberRecord): void {
    this.#records.set(record.name, record);
    this.#ring.push(record);
    this.setVersions(record, record.versions);
    if (!isGone(record)) this.#here += 1;
  }

  /** Equal ones are the same object (see alive-claims.ts). */
  setVersions(record: MemberRecord, versions: Bytes): void {
    record.versions = versions;
    this.#commonVersions ??= versions;
    if (versions !== this.#commonVersions) this.#versionsDiffer = true;
  }

  /** Also stamps the change, if it is one. */
  setState(record: MemberRecord, state: RemoteState, now: Instant): void {
    if (record.state === state) return;
    if (!isGone(record)) this.#here -= 1;
    record.state = state;
    record.changedAt = now;
    if (!isGone(record)) this.#here += 1;
  }

  /**
   * The member whose turn it is; undefined if there is none to probe. Each round begins with
   * forgetting those that have been gone for longer than {@link graceTimesRemembered} times `graceTime`.
   *
   * memberlist 0.2.2 forgets the dead after the grace time and keeps those that left for ever: names
   * of short-lived members pile up, and with them the size of the group that timeouts and copies grow
   * with. Newer ones forget both; then a member that comes back through a member that has forgotten it
   * is not told that others still treat it as gone, and those ignore its first incarnation. Here
   * no member ignores it after the grace time ({@link judgeAlive}), and all tell it for much longer.
   */
  nextToProbe(now: Instant, local: SwimMember, graceTime: Millis): KnownMember | undefined {
    const ring = this.#ring;
    for (let looked = 0; looked < ring.length; looked += 1) {
      if (this.#cursor >= ring.length) this.#beginRound(now, local, graceTime);
      const left = ring.length - this.#cursor;
      ring.swap(this.#cursor, this.#cursor + intBelow(this.#random, left));
      const member = ring.at(this.#cursor);
      this.#cursor += 1;
      if (member !== local && !isGone(member)) return member;
    }
    return undefined;
  }

  /**
   * Up to `count` different members that `accept` allows, all combinations equally likely.
   *
   * As exhaustive as the newest memberlist is in small groups; older ones may miss some, which costs
   * them the copies of a broadcast. Nothing is copied: a draw looks at as many members as it needs.
   */
  pick(count: number, accept: (member: KnownMember) => boolean): KnownMember[] {
    const picked: KnownMember[] = [];
    /** A shuffle of the ring that only notes what it has moved. */
    const moved = new Map<number, number>();
    for (let left = this.#ring.length; left > 0 && picked.length < count; left -= 1) {
      const draw = intBelow(this.#random, left);
      const member = this.#ring.at(moved.get(draw) ?? draw);
      moved.set(draw, moved.get(left - 1) ?? left - 1);
      if (accept(member)) picked.push(member);
    }
    return picked;
  }

  #beginRound(now: Instant, local: SwimMember, graceTime: Millis): void {
    this.#cursor = 0;
    const rememberedTime = graceTimesRemembered * graceTime;
    const isKept = (member: MemberRecord): boolean =>
      member === local || !isGone(member) || now - member.changedAt <= rememberedTime;
    if (this.#here < this.known) {
      for (const member of this.all()) if (!isKept(member)) this.#records.delete(member.name);
    }
    this.#ring.retain(isKept);
  }
}
