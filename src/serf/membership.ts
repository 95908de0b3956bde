import type { Member, MemberStatus } from "../base/member.js";
import { OwnedRecordMap, type RecordMap } from "../base/record-map.js";
import type { Instant } from "../base/units.js";
import type { SwimMember } from "../swim/member.js";
import type { JoinIntent, LamportTime, LeaveIntent } from "../wire/serf-messages.js";
import type { SerfBaseContext } from "./base-context.js";
import { IntentBuffer } from "./intents.js";
import type { MemberEvents } from "./member-events.js";
import { type LeaveRumour, type MembershipRecord, memberOf } from "./membership-record.js";

type MembershipNeeds = SerfBaseContext & { readonly memberEvents: MemberEvents };

/**
 * What to do with a leave intent: `spread` it further, `ignore` it, or `refute` it, for it is about
 * us and we are staying.
 */
export type LeaveVerdict = "spread" | "ignore" | "refute";

/** Members remembered, here or gone. A push/pull names them all, and peers take no more than twice this. */
const defaultCapacity = 131_072;

/**
 * All members that we know of, with what became of them: SWIM says which are there, intents say whether
 * a member goes on purpose.
 */
export class Membership {
  readonly intents: IntentBuffer;
  readonly failed: ReadonlyMap<string, MembershipRecord>;
  readonly left: ReadonlyMap<string, MembershipRecord>;
  /** Members that are said to leave, by themselves or by others, and are still here for SWIM. */
  readonly leaving: ReadonlyMap<string, MembershipRecord>;
  readonly #ctx: MembershipNeeds;
  readonly #capacity: number;
  /** At most {@link #capacity}. Only {@link #own} ones are written to. */
  readonly #records: RecordMap<MembershipRecord>;
  /** Those of {@link #records} that are not alive, by status, in the order in which they got it. */
  readonly #byStatus: Partial<Record<MemberStatus, Map<string, MembershipRecord>>>;

  constructor(ctx: MembershipNeeds, capacity = defaultCapacity) {
    const { recentIntentTimeout, stores } = ctx.config;
    this.#ctx = ctx;
    this.#capacity = capacity;
    this.#records = stores?.membership ?? new OwnedRecordMap();
    this.intents = new IntentBuffer(recentIntentTimeout);
    const none = (): Map<string, MembershipRecord> => new Map();
    const byStatus = { failed: none(), left: none(), leaving: none() };
    this.#byStatus = byStatus;
    this.failed = byStatus.failed;
    this.left = byStatus.left;
    this.leaving = byStatus.leaving;
  }

  get size(): number {
    return this.#records.size;
  }

  /** Members that have neither failed nor left, ourselves included. */
  get here(): number {
    return this.#records.size - this.failed.size - this.left.size;
  }

  get(name: string): Member | undefined {
    return this.#records.get(name)?.member;
  }

  /** When, in Lamport time, a member last said that it joins or leaves; undefined if it is unknown. */
  statusLtime(name: string): LamportTime | undefined {
    return this.#records.get(name)?.statusLtime;
  }

  records(): Iterable<Readonly<MembershipRecord>> {
    return this.#records.values();
  }

  /** True if a member other than us is here and not about to leave. */
  hasOthersAlive(): boolean {
    for (const { member } of this.#records.values()) {
      if (member.name !== this.#ctx.config.name && member.status === "alive") return true;
    }
    return false;
  }

  /** True if a member other than us is here, even one that is about to leave. */
  hasOthersHere(): boolean {
    return this.here > 1;
  }

  /** SWIM has met `peer`, or met it again. */
  handleJoin(now: Instant, peer: SwimMember): void {
    const known = this.#own(peer.name);
    const record = known === undefined ? this.#admit(now, peer) : this.#readmit(now, known, peer);
    if (record === undefined) return;
    this.#ctx.memberEvents.handle(now, { kind: "member-join", member: record.member });
  }

  /** SWIM has found `peer` dead, or was told that it left: the intents we heard decide which it is. */
  handleLeave(now: Instant, peer: SwimMember): void {
    const record = this.#own(peer.name);
    if (record === undefined) return;
    const { log, memberEvents } = this.#ctx;
    const { status } = record.member;
    if (status !== "alive" && status !== "leaving") {
      log.warn({ member: peer.name, status }, "a member that is gone went once more");
      return;
    }
    record.goneAt = now;
    if (status === "leaving") {
      this.#leave(now, record);
    } else if (record.rumour?.incarnation === peer.incarnation) {
      record.statusLtime = Math.max(record.statusLtime, record.rumour.ltime);
      this.#leave(now, record);
    } else {
      this.#setStatus(record, "failed");
      memberEvents.handle(now, { kind: "member-failed", member: record.member });
    }
  }

  /** `peer` announces other tags, or is at another address before it was missed. */
  handleUpdate(now: Instant, peer: SwimMember): void {
    const record = this.#own(peer.name);
    if (record === undefined) return;
    const before = record.member;
    const member = memberOf(peer, before.status);
    record.member = member;
    this.#ctx.memberEvents.handle(now, { kind: "member-update", member, before });
  }

  /** A member leaves, or is declared to; `staying` is true while we have no intention to leave. */
  handleLeaveIntent(now: Instant, intent: LeaveIntent, staying: boolean): LeaveVerdict {
    this.#ctx.clocks.member.witness(intent.ltime);
    const known = this.#records.get(intent.node);
    if (known === undefined) {
      return this.intents.add(now, intent.node, intent) ? "spread" : "ignore";
    }
    // Others tell us of a time at which we joined or left, not which it was: at that time as well.
    const isOurs = intent.node === this.#ctx.config.name && staying;
    if (isOurs && intent.ltime === known.statusLtime && intent.ltime > 0) return "refute";
    if (intent.ltime <= known.statusLtime) return "ignore";
    if (isOurs) return "refute";
    const record = this.#records.writable(intent.node, known);
    record.statusLtime = intent.ltime;
    if (record.member.status === "alive") {
      this.#setStatus(record, "leaving");
      this.#ctx.noteChange();
    }
    if (record.member.status === "failed") this.#leave(now, record, true);
    if (intent.prune) this.#prune(now, record);
    return "spread";
  }

  /**
   * Others say that a member left at `ltime` that is here, and that SWIM suspects. If it goes
   * under this incarnation it has left; if it refutes, it has come back and they have missed it.
   */
  noteLeave(name: string, rumour: LeaveRumour): void {
    const record = this.#own(name);
    if (record !== undefined) record.rumour = rumour;
  }

  /** A member joins, or denies to leave; true if others should hear of it. */
  handleJoinIntent(now: Instant, intent: JoinIntent): boolean {
    this.#ctx.clocks.member.witness(intent.ltime);
    const known = this.#records.get(intent.node);
    if (known === undefined) return this.intents.add(now, intent.node, intent);
    if (intent.ltime <= known.statusLtime) return false;
    const record = this.#records.writable(intent.node, known);
    record.statusLtime = intent.ltime;
    if (record.member.status === "leaving") {
      this.#setStatus(record, "alive");
      this.#ctx.noteChange();
    }
    return true;
  }

  /** Forgets those that have been gone for too long, and intents whose members never came. */
  reap(now: Instant): void {
    const { reconnectTimeout, tombstoneTimeout } = this.#ctx.config;
    for (const record of this.failed.values()) {
      if (now - (record.goneAt ?? now) > reconnectTimeout) this.#forget(now, record);
    }
    for (const record of this.left.values()) {
      if (now - (record.goneAt ?? now) > tombstoneTimeout) this.#forget(now, record);
    }
    this.intents.expire(now);
  }

  #admit(now: Instant, peer: SwimMember): MembershipRecord | undefined {
    if (this.#records.size >= this.#capacity && !this.#makeRoom(now)) {
      this.#ctx.counters.membersRefused += 1;
      this.#ctx.log.debug({ member: peer.name }, "no room for another member");
      return undefined;
    }
    const intent = this.intents.take(now, peer.name);
    const status = intent?.kind === "leave" ? "leaving" : "alive";
    const record: MembershipRecord = {
      member: memberOf(peer, status),
      statusLtime: intent?.ltime ?? 0,
      goneAt: undefined,
      rumour: undefined,
      pruning: false,
    };
    this.#records.set(peer.name, record);
    this.#byStatus[status]?.set(peer.name, record);
    return record;
  }

  #readmit(now: Instant, record: MembershipRecord, peer: SwimMember): MembershipRecord {
    const { status } = record.member;
    if (status === "failed" && now - (record.goneAt ?? now) < this.#ctx.config.flapTimeout) {
      this.#ctx.counters.flaps += 1;
    }
    record.goneAt = undefined;
    record.rumour = undefined;
    record.member = memberOf(peer, status);
    this.#setStatus(record, "alive");
    return record;
  }

  /** Forgets the member that left longest ago, or else failed longest ago; false if all are here. */
  #makeRoom(now: Instant): boolean {
    const [oldest] = this.left.size > 0 ? this.left.values() : this.failed.values();
    if (oldest === undefined) return false;
    this.#forget(now, oldest);
    return true;
  }

  /** `forced`: it had failed, and turns out to have left, or an operator says so. */
  #leave(now: Instant, record: MembershipRecord, forced = false): void {
    this.#setStatus(record, "left");
    this.#ctx.memberEvents.handle(now, { kind: "member-leave", member: record.member, forced });
  }

  /**
   * Forgets a member on request: one that is gone at once, one that is still here when its leave has
   * had time to get around. Serf stands still for that long and then forgets it even if it turned
   * out to be alive; here a member that has denied its leave by then stays.
   */
  #prune(now: Instant, record: MembershipRecord): void {
    if (record.member.name === this.#ctx.config.name || record.pruning) return;
    if (record.member.status !== "leaving") {
      this.#forget(now, record, true);
      return;
    }
    const { broadcastTimeout, leavePropagateDelay } = this.#ctx.config;
    record.pruning = true;
    this.#ctx.timers.at(now + broadcastTimeout + leavePropagateDelay, (then) => {
      record.pruning = false;
      if (this.#records.get(record.member.name) !== record) return;
      const { status } = record.member;
      if (status === "leaving" || status === "left") this.#forget(then, record, true);
    });
  }

  #forget(now: Instant, { member }: MembershipRecord, forced = false): void {
    const { name, status } = member;
    this.#records.delete(name);
    this.#byStatus[status]?.delete(name);
    this.#ctx.memberEvents.handle(now, { kind: "member-reap", member, forced });
  }

  #setStatus(record: MembershipRecord, status: MemberStatus): void {
    const { member } = record;
    this.#byStatus[member.status]?.delete(member.name);
    this.#byStatus[status]?.set(member.name, record);
    record.member = { ...member, status };
  }

  /** The record of a known member to write to. */
  #own(name: string): MembershipRecord | undefined {
    const known = this.#records.get(name);
    return known && this.#records.writable(name, known);
  }
}
