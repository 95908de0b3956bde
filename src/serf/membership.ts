import type { Member, MemberStatus } from "../base/cluster/member.ts";
import { type MemberRecordTable, UnsharedMemberRecordTable } from "../base/record-map.ts";
import { type Instant, type Millis, minutes } from "../base/units.ts";
import type { DepartureCause } from "../swim/host.ts";
import type { SwimMember } from "../swim/members/member.ts";
import type { JoinIntent, LamportTime, LeaveIntent } from "../wire/serf-messages.ts";
import type { SerfBaseContext } from "./base-context.ts";
import { IntentBuffer } from "./intent-buffer.ts";
import type { MemberEventCoalescer } from "./member-event-coalescer.ts";
import { type MembershipRecord, toSerfMember, type UnconfirmedLeave } from "./membership-record.ts";

type MembershipDeps = SerfBaseContext & { readonly memberEvents: MemberEventCoalescer };

/**
 * How to handle a leave intent: rebroadcast it (`rebroadcast`), `ignore` it, or `refute` it because it
 * is about the local node, which is not leaving.
 */
export type LeaveIntentAction = "rebroadcast" | "ignore" | "refute";

/**
 * Default maximum number of members in any status. A push/pull lists all of them, so this stays at
 * half of `maxPushPullMembers`, the most that peers accept.
 */
const defaultCapacity = 131_072;

/**
 * Number of failed members, and of left members, above which the oldest are reaped before their
 * timeout. Serf keeps all of them for a day, which amounts to 86,400 entries for every departure per
 * second, in memory and in every push/pull.
 */
const maxDepartedMembers = 4_096;

/**
 * Minimum time for which a departed member is kept even above {@link maxDepartedMembers}, so that
 * operators and load balancers see every member of a mass failure.
 */
const minDepartedRetention: Millis = minutes(5);

/**
 * Serf's member table. SWIM reports whether each member is alive, and intents distinguish a
 * graceful leave from a failure.
 */
export class Membership {
  readonly intents: IntentBuffer;
  readonly failed: ReadonlyMap<string, MembershipRecord>;
  readonly left: ReadonlyMap<string, MembershipRecord>;
  /** Members that have a leave intent but are still alive according to SWIM. */
  readonly leaving: ReadonlyMap<string, MembershipRecord>;
  readonly #ctx: MembershipDeps;
  readonly #capacity: number;
  /**
   * Bounded by {@link #capacity}. Records may be shared, so modify them only through {@link
   * #getMutable}.
   */
  readonly #records: MemberRecordTable<MembershipRecord>;
  /** Index of the members that are not alive, by status, in order of entering that status. */
  readonly #byStatus: Partial<Record<MemberStatus, Map<string, MembershipRecord>>>;

  constructor(ctx: MembershipDeps, capacity = defaultCapacity) {
    const { recentIntentTimeout, stores } = ctx.config;
    this.#ctx = ctx;
    this.#capacity = capacity;
    this.#records = stores?.membership ?? new UnsharedMemberRecordTable();
    this.intents = new IntentBuffer(recentIntentTimeout);
    const createIndex = (): Map<string, MembershipRecord> => new Map();
    const byStatus = { failed: createIndex(), left: createIndex(), leaving: createIndex() };
    this.#byStatus = byStatus;
    this.failed = byStatus.failed;
    this.left = byStatus.left;
    this.leaving = byStatus.leaving;
  }

  get size(): number {
    return this.#records.size;
  }

  /** Number of members that have neither failed nor left, including the local node. */
  get activeCount(): number {
    return this.#records.size - this.failed.size - this.left.size;
  }

  get(name: string): Member | undefined {
    return this.#records.get(name)?.member;
  }

  /** Returns the Lamport time of a member's latest intent, or undefined for an unknown member. */
  statusLtime(name: string): LamportTime | undefined {
    return this.#records.get(name)?.statusLtime;
  }

  records(): Iterable<Readonly<MembershipRecord>> {
    return this.#records.values();
  }

  /** Returns true if any remote member is alive and not leaving. */
  hasAlivePeers(): boolean {
    for (const { member } of this.#records.values()) {
      if (member.name !== this.#ctx.config.name && member.status === "alive") return true;
    }
    return false;
  }

  /** Returns true if any remote member is alive or leaving. */
  hasActivePeers(): boolean {
    return this.activeCount > 1;
  }

  /** Returns the member if it has failed, or has left and is still to be looked for. */
  getReconnectTarget(now: Instant, name: string): Member | undefined {
    const record = this.left.get(name);
    if (record === undefined) return this.failed.get(name)?.member;
    const isExpired = now - (record.departedAt ?? now) > this.#ctx.config.reconnectTimeout;
    return record.wantsReconnect === true && !isExpired ? record.member : undefined;
  }

  /** Builds an intent for a leave that is already known. It keeps a request to reconnect. */
  restateLeaveIntent(node: string, ltime: LamportTime): LeaveIntent {
    const reconnect = this.#records.get(node)?.wantsReconnect;
    return { kind: "leave", ltime, node, prune: false, reconnect };
  }

  /** Called when SWIM reports that `peer` joined or rejoined. */
  handleJoin(now: Instant, peer: SwimMember): void {
    const existing = this.#getMutable(peer.name);
    const record =
      existing === undefined ? this.#addMember(now, peer) : this.#rejoinMember(now, existing, peer);
    if (record === undefined) return;
    this.#ctx.localState.retiredPeers.delete(peer.name);
    this.#ctx.memberEvents.handle(now, { kind: "member-join", member: record.member });
  }

  /**
   * Called when SWIM reports `peer` as dead or left. It left if it announced that in either
   * layer. Serf relies on the leave intent alone, which may be lost, or ignored because a push/pull
   * has already applied its Lamport time as a join intent.
   */
  handleLeave(now: Instant, peer: SwimMember, cause: DepartureCause): void {
    const record = this.#getMutable(peer.name);
    if (record === undefined) return;
    const { log, memberEvents } = this.#ctx;
    const { status } = record.member;
    if (status !== "alive" && status !== "leaving") {
      log.warn(
        { member: peer.name, status },
        "ignoring leave for a member that has already left or failed",
      );
      return;
    }
    record.departedAt = now;
    if (status === "leaving" || cause === "leave") {
      this.#markLeft(now, record);
    } else if (record.pendingLeave?.incarnation === peer.incarnation) {
      record.statusLtime = Math.max(record.statusLtime, record.pendingLeave.ltime);
      this.#markLeft(now, record);
    } else {
      this.#setStatus(record, "failed");
      record.hasCrashed = cause === "crash";
      memberEvents.handle(now, { kind: "member-failed", member: record.member, cause });
    }
  }

  /** Called when `peer` changes its tags, or its address without having failed first. */
  handleUpdate(now: Instant, peer: SwimMember): void {
    const record = this.#getMutable(peer.name);
    if (record === undefined) return;
    const before = record.member;
    const member = toSerfMember(peer, before.status);
    record.member = member;
    this.#ctx.memberEvents.handle(now, { kind: "member-update", member, before });
  }

  /** Applies a leave intent. `isActive` is true unless the local node is leaving. */
  handleLeaveIntent(now: Instant, intent: LeaveIntent, isActive: boolean): LeaveIntentAction {
    this.#ctx.clocks.member.witness(intent.ltime);
    const existing = this.#records.get(intent.node);
    if (existing === undefined) {
      return this.intents.add(now, intent.node, intent) ? "rebroadcast" : "ignore";
    }
    // A push/pull carries the Lamport time of our last intent but not its kind, so a leave with
    // that same time must be refuted too.
    const isAboutLocalNode = intent.node === this.#ctx.config.name && isActive;
    if (isAboutLocalNode && intent.ltime === existing.statusLtime && intent.ltime > 0)
      return "refute";
    // For the same reason, a request to reconnect can be new although its time is known.
    if (intent.reconnect === true && intent.ltime === existing.statusLtime)
      this.#records.getMutable(intent.node, existing).wantsReconnect = true;
    if (intent.ltime <= existing.statusLtime) return "ignore";
    if (isAboutLocalNode) return "refute";
    const record = this.#records.getMutable(intent.node, existing);
    record.statusLtime = intent.ltime;
    record.wantsReconnect = intent.reconnect === true;
    if (record.member.status === "alive") {
      this.#setStatus(record, "leaving");
      this.#ctx.notifyMembersChanged();
    }
    if (record.member.status === "failed") this.#markLeft(now, record, true);
    if (intent.prune) this.#prune(now, record);
    return "rebroadcast";
  }

  /**
   * Records a peer's report that a member left, while the member is alive in Serf but suspect in
   * SWIM. If the member is declared dead at this incarnation, it is marked as left. If it refutes
   * the suspicion, it has rejoined and the report is stale.
   */
  setPendingLeave(name: string, pendingLeave: UnconfirmedLeave): void {
    const record = this.#getMutable(name);
    if (record !== undefined) record.pendingLeave = pendingLeave;
  }

  /**
   * Applies a join intent, which also cancels an earlier leave intent. Returns true if it should be
   * rebroadcast.
   */
  handleJoinIntent(now: Instant, intent: JoinIntent): boolean {
    this.#ctx.clocks.member.witness(intent.ltime);
    const existing = this.#records.get(intent.node);
    if (existing === undefined) return this.intents.add(now, intent.node, intent);
    if (intent.ltime <= existing.statusLtime) return false;
    const record = this.#records.getMutable(intent.node, existing);
    record.statusLtime = intent.ltime;
    if (record.member.status === "leaving") {
      this.#setStatus(record, "alive");
      this.#ctx.notifyMembersChanged();
    }
    return true;
  }

  /**
   * Reaps failed and left members whose timeout has passed or that exceed {@link
   * maxDepartedMembers}, and expires buffered intents.
   */
  reap(now: Instant): void {
    const { reconnectTimeout, tombstoneTimeout } = this.#ctx.config;
    this.#reapDeparted(now, this.failed, reconnectTimeout);
    this.#reapDeparted(now, this.left, tombstoneTimeout);
    this.intents.expire(now);
  }

  #reapDeparted(
    now: Instant,
    departed: ReadonlyMap<string, MembershipRecord>,
    timeout: Millis,
  ): void {
    for (const record of departed.values()) {
      const age = now - (record.departedAt ?? now);
      const isExcess = departed.size > maxDepartedMembers && age > minDepartedRetention;
      if (age > timeout || isExcess) this.#erase(now, record);
    }
  }

  #addMember(now: Instant, peer: SwimMember): MembershipRecord | undefined {
    if (this.#records.size >= this.#capacity && !this.#evictOldest(now)) {
      this.#ctx.counters.membersRefused += 1;
      this.#ctx.log.debug({ member: peer.name }, "member table is full; ignoring new member");
      return undefined;
    }
    const intent = this.intents.take(now, peer.name);
    const status = intent?.kind === "leave" ? "leaving" : "alive";
    const record: MembershipRecord = {
      member: toSerfMember(peer, status),
      statusLtime: intent?.ltime ?? 0,
      departedAt: undefined,
      pendingLeave: undefined,
      pruning: false,
    };
    this.#records.set(peer.name, record);
    this.#byStatus[status]?.set(peer.name, record);
    return record;
  }

  #rejoinMember(now: Instant, record: MembershipRecord, peer: SwimMember): MembershipRecord {
    const { status } = record.member;
    if (status === "failed" && now - (record.departedAt ?? now) < this.#ctx.config.flapTimeout) {
      this.#ctx.counters.flaps += 1;
    }
    record.departedAt = undefined;
    record.pendingLeave = undefined;
    record.member = toSerfMember(peer, status);
    this.#setStatus(record, "alive");
    return record;
  }

  /**
   * Evicts the oldest left member or, if there is none, the oldest failed one. Returns false if all
   * members are active.
   */
  #evictOldest(now: Instant): boolean {
    const [oldest] = this.left.size > 0 ? this.left.values() : this.failed.values();
    if (oldest === undefined) return false;
    this.#erase(now, oldest);
    return true;
  }

  /**
   * Marks a member as left. `forced` means that it had failed and a later leave intent or
   * force-leave changed its status.
   */
  #markLeft(now: Instant, record: MembershipRecord, forced = false): void {
    const { config, localState, memberEvents } = this.#ctx;
    const { name } = record.member;
    if (config.snapshot?.alive.has(name) === true) localState.retiredPeers.add(name);
    this.#setStatus(record, "left");
    memberEvents.handle(now, { kind: "member-leave", member: record.member, forced });
  }

  /**
   * Removes a member on request. A failed or left member is removed immediately, and a leaving one
   * after its intent has had time to propagate. Serf blocks for that time and then removes the
   * member even if it is alive. We keep a member that has refuted the leave by then.
   */
  #prune(now: Instant, record: MembershipRecord): void {
    if (record.member.name === this.#ctx.config.name || record.pruning) return;
    if (record.member.status !== "leaving") {
      this.#erase(now, record, true);
      return;
    }
    const { broadcastTimeout, leavePropagateDelay } = this.#ctx.config;
    record.pruning = true;
    this.#ctx.timers.at(now + broadcastTimeout + leavePropagateDelay, (time) => {
      record.pruning = false;
      if (this.#records.get(record.member.name) !== record) return;
      const { status } = record.member;
      if (status === "leaving" || status === "left") this.#erase(time, record, true);
    });
  }

  #erase(now: Instant, { member }: MembershipRecord, forced = false): void {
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
    if (status === "alive") record.wantsReconnect = false;
  }

  /** Returns a mutable record for the member, or undefined if it is unknown. */
  #getMutable(name: string): MembershipRecord | undefined {
    const existing = this.#records.get(name);
    return existing && this.#records.getMutable(name, existing);
  }
}
