import { formatIp, isSameAddress } from "../base/cluster/address.js";
import type { Member, MemberEventKind, VersionRange } from "../base/cluster/member.js";
import { type MemberRecordTable, UnsharedMemberRecordTable } from "../base/record-map.js";
import { compareByName } from "../base/text/compare-strings.js";
import type { TimerScheduler } from "../base/time/timers.js";
import type { Instant, Millis } from "../base/units.js";
import type { DepartureCause } from "../swim/host.js";
import { computeMinSuspicionTimeout } from "../swim/scaling.js";
import type { SerfBaseContext } from "./base-context.js";
import type { EmittedMemberState, EmittedMemberStatus } from "./events.js";
import { tagsEqual } from "./tags.js";

/** A change to one member, as reported by {@link Membership}. */
export interface MemberChange {
  readonly kind: MemberEventKind;
  readonly member: Member;
  /** For updates, the member's previous state. */
  readonly before?: Member;
  /**
   * Whether the change was requested by an operator or reported by a peer, rather than detected by
   * SWIM.
   */
  readonly forced?: boolean;
  /** For failures that SWIM reported, how they were detected. */
  readonly cause?: DepartureCause;
}

/** The timeouts that end a coalescing window. */
export interface CoalescePeriods {
  /** Maximum time since the first change. 0 disables coalescing. */
  readonly coalesce: Millis;
  /** Maximum time since the last change. */
  readonly quiescent: Millis;
}

/** The accumulated changes of one member in the current window. */
interface PendingChange {
  readonly presence: EmittedMemberStatus | "reaped";
  /** The member's latest state. */
  readonly member: Member;
  /** Whether the member joined during the window, even if it has since departed. */
  readonly hasJoined: boolean;
  /** How the member departed before it rejoined, if it did. */
  readonly departedAs: Exclude<EmittedMemberStatus, "here"> | undefined;
  /**
   * Set if the latest change is a failure that may still be refuted. It is emitted only at the end
   * of a window, and not before this time.
   */
  readonly withheldUntil: Instant | undefined;
}

/**
 * Delay before the first change after a quiet period is emitted. It merges the changes that have one
 * cause, such as the members of a push/pull or of a crashed host.
 */
const immediateDelay: Millis = 50;

/**
 * The event kinds in emission order, each with the resulting presence, its counter and its name in
 * Serf's log.
 */
const eventKinds = {
  "member-join": { presence: "here", counter: "joins", logged: "EventMemberJoin" },
  "member-update": { presence: "here", counter: "updates", logged: "EventMemberUpdate" },
  "member-leave": { presence: "left", counter: "leaves", logged: "EventMemberLeave" },
  "member-failed": { presence: "failed", counter: "failures", logged: "EventMemberFailed" },
  "member-reap": { presence: "reaped", counter: "reaps", logged: "EventMemberReap" },
} as const;

const emitOrder = Object.keys(eventKinds) as readonly MemberEventKind[];

/**
 * Coalesces membership changes into events for handlers and streams.
 *
 * Between two joins of the same name there is always a leave or failure, which carries the
 * previously emitted address, port and tags. A member that returns at a new address therefore fails
 * (or leaves) and then joins, even if it was never detected as failed. Updates never change the
 * address. A script that adds on join and removes on leave or failure thus keeps a correct list.
 * The log, counters and snapshot see every change immediately, while consumers see only the net
 * change at the end of each window.
 *
 * Serf emits the last event of each member in a window, unless it has the same kind as the previous
 * one. That loses address changes and joins that are quickly followed by a tag update, repeats
 * updates, and retains every name forever. We instead diff the last emitted state against the
 * current one ({@link diffEvents}).
 *
 * Emitting the first change immediately is an extension of Serf.
 *
 * Problem. Serf delays every change by the quiescent period, even in a quiet cluster.
 *
 * Mechanism. A change that follows a quiescent period without any is emitted after {@link
 * immediateDelay}, and later ones at the end of the window as usual. Two kinds of change always
 * wait: failures declared by timeout, which are often refuted within the window, and the members
 * that a starting node discovers, because its list is still incomplete.
 *
 * How it can go wrong. A member that crashes and is back within seconds is seen to fail and join,
 * and a burst of changes takes one more event.
 *
 * `-disable-immediate-events` disables the extension. It also withholds a crash for the suspicion
 * timeout, because Serf would not have detected it sooner.
 */
export class MemberEventCoalescer {
  /** Time at which the first remote member was seen. */
  firstPeerSeenAt: Instant | undefined;
  readonly #ctx: SerfBaseContext;
  readonly #window: CoalesceWindow;
  /** The last emitted state of each member. An entry is removed when its reap event is emitted. */
  readonly #lastEmitted: MemberRecordTable<EmittedMemberState>;
  /** Changes in the current window, one entry per member. */
  readonly #pending = new Map<string, PendingChange>();
  #changedAt: Instant | undefined;

  constructor(ctx: SerfBaseContext) {
    this.#ctx = ctx;
    const { coalescePeriod: coalesce, quiescentPeriod: quiescent, stores } = ctx.config;
    this.#lastEmitted = stores?.lastEmitted ?? new UnsharedMemberRecordTable();
    this.#window = new CoalesceWindow(ctx.timers, { coalesce, quiescent }, (now) =>
      this.#flushPending(now),
    );
  }

  /** Number of tracked entries, both emitted and pending. Used by tests and limit checks. */
  get size(): number {
    return this.#lastEmitted.size + this.#pending.size;
  }

  handle(now: Instant, change: MemberChange): void {
    if (this.#isImmediate(now)) {
      this.#ctx.timers.at(now + immediateDelay, () => this.#flushPending(Number.NEGATIVE_INFINITY));
    }
    this.#changedAt = now;
    for (const step of expandChange(change)) this.#recordChange(now, step);
  }

  /** Emits all pending events immediately. */
  flush(now: Instant): void {
    this.#window.close(now);
    this.#flushPending(Number.POSITIVE_INFINITY);
  }

  /** Returns true if the member has failed, but consumers are not told yet in case it refutes. */
  isFailureWithheld(name: string): boolean {
    const isWithheld = this.#pending.get(name)?.withheldUntil !== undefined;
    return isWithheld && this.#lastEmitted.get(name)?.presence === "here";
  }

  #isImmediate(now: Instant): boolean {
    const { config, localState } = this.#ctx;
    if (!config.immediateEvents || config.coalescePeriod === 0) return false;
    // The first change of all is the local node's own join.
    if (this.#changedAt === undefined) return false;
    if (this.firstPeerSeenAt === undefined && localState.isSeekingCluster) return false;
    return now - this.#changedAt >= config.quiescentPeriod;
  }

  /** Returns {@link PendingChange.withheldUntil} for a change, and opens a window at that time. */
  #withhold(now: Instant, { cause }: MemberChange): Instant | undefined {
    const { config, swim, timers } = this.#ctx;
    if (cause === "timeout") return now;
    if (cause !== "crash" || config.immediateEvents) return undefined;
    const { probeInterval, suspicionMult } = config.timing;
    const until =
      now + computeMinSuspicionTimeout(suspicionMult, swim.members.activeCount, probeInterval);
    timers.at(until, (time) => this.#window.extend(time));
    return until;
  }

  #recordChange(now: Instant, step: MemberChange): void {
    const { config, coordinates, counters, log, notifyMembersChanged, recorder } = this.#ctx;
    const { kind, member } = step;
    counters[eventKinds[kind].counter] += 1;
    log.info({}, formatLogLine(step));
    notifyMembersChanged();
    if (member.name !== config.name) this.firstPeerSeenAt ??= now;
    if (kind === "member-reap") coordinates.forgetNode(member.name);
    recorder?.recordMemberEvent(kind, member);
    const before = this.#pending.get(member.name);
    this.#pending.set(member.name, mergeChange(before, step, this.#withhold(now, step)));
    this.#window.extend(now);
  }

  /**
   * Emits the net changes, except for failures that are withheld beyond `cutoff`. Departures of
   * members that moved come first. After that, joins precede departures, so that a handler's list
   * is never temporarily empty.
   */
  #flushPending(cutoff: Instant): void {
    const relocations: MemberChange[] = [];
    const remaining: MemberChange[] = [];
    for (const [name, pending] of this.#pending) {
      if (pending.withheldUntil !== undefined && pending.withheldUntil > cutoff) continue;
      this.#pending.delete(name);
      const events = diffEvents(this.#lastEmitted.get(name), pending);
      for (const { kind, member } of events) {
        const { presence } = eventKinds[kind];
        if (presence === "reaped") this.#lastEmitted.delete(name);
        else this.#lastEmitted.set(name, { presence, member });
      }
      if (events[1]?.kind === "member-join") relocations.push(...events.splice(0, 1));
      remaining.push(...events);
    }
    this.#emitByKind(relocations);
    this.#emitByKind(remaining);
  }

  #emitByKind(changes: readonly MemberChange[]): void {
    for (const kind of emitOrder) {
      const ofKind = changes.filter((change) => change.kind === kind);
      if (ofKind.length === 0) continue;
      const members = ofKind.map(({ member }) => member).sort(compareByName);
      if (kind !== "member-update") this.#ctx.emit({ kind, members });
      else this.#ctx.emit({ kind, members, before: previousStates(ofKind) });
    }
  }
}

/**
 * The timer for a coalescing window, during which changes are batched. It is used for both member
 * events and user events.
 */
export class CoalesceWindow {
  readonly #timers: TimerScheduler;
  readonly #periods: CoalescePeriods;
  readonly #flush: (now: Instant) => void;
  /** Deadline of the open window, or undefined if no window is open. */
  #endsAt: Instant | undefined;
  #quietAt: Instant = 0;
  /**
   * Whether a timer is pending. There is at most one, and it re-arms itself if the window was
   * extended.
   */
  #armed = false;

  constructor(timers: TimerScheduler, periods: CoalescePeriods, flush: (now: Instant) => void) {
    this.#timers = timers;
    this.#periods = periods;
    this.#flush = flush;
  }

  /** Opens the window, or restarts its quiescent period. Called for each change. */
  extend(now: Instant): void {
    this.#endsAt ??= now + this.#periods.coalesce;
    this.#quietAt = now + this.#periods.quiescent;
    if (this.#periods.coalesce === 0) this.close(now);
    else if (!this.#armed) this.#arm(this.#endsAt);
  }

  /** Closes the window and flushes immediately. */
  close(now: Instant): void {
    if (this.#endsAt === undefined) return;
    this.#endsAt = undefined;
    this.#flush(now);
  }

  #arm(endsAt: Instant): void {
    this.#armed = true;
    this.#timers.at(Math.min(endsAt, this.#quietAt), (now) => {
      this.#armed = false;
      if (this.#endsAt === undefined) return;
      if (now >= Math.min(this.#endsAt, this.#quietAt)) this.close(now);
      else this.#arm(this.#endsAt);
    });
  }
}

/** Returns the previously emitted state of each updated member, keyed by name. */
function previousStates(updates: readonly MemberChange[]): ReadonlyMap<string, Member> {
  return new Map(updates.flatMap(({ before }) => (before ? [[before.name, before]] : [])));
}

/**
 * Expands a change so that a member always departs before it joins at a new address or is reaped.
 */
function expandChange(change: MemberChange): readonly MemberChange[] {
  const { before, kind, member } = change;
  if (kind === "member-update" && before && !isSameAddress(before.address, member.address)) {
    const status = before.status === "leaving" ? "left" : "failed";
    return [createDeparture(status, before), { kind: "member-join", member }];
  }
  if (kind === "member-reap" && member.status !== "left" && member.status !== "failed") {
    const left = createDeparture("left", member);
    return [left, { ...change, member: left.member }];
  }
  return [change];
}

function createDeparture(status: "left" | "failed", member: Member): MemberChange {
  const kind = status === "left" ? "member-leave" : "member-failed";
  return { kind, member: { ...member, status } };
}

function mergeChange(
  before: PendingChange | undefined,
  { kind, member }: MemberChange,
  withheldUntil: Instant | undefined,
): PendingChange {
  const { presence } = eventKinds[kind];
  const hasJoined = kind === "member-join" || before?.hasJoined === true;
  const hasDeparted = presence === "left" || presence === "failed";
  return {
    presence,
    member,
    hasJoined,
    departedAs: hasDeparted && !hasJoined ? presence : before?.departedAs,
    withheldUntil,
  };
}

/**
 * Returns the events that take consumers from the `last` emitted state to the `pending` one, in
 * order.
 */
function diffEvents(last: EmittedMemberState | undefined, pending: PendingChange): MemberChange[] {
  const { hasJoined, member, presence, departedAs = "failed" } = pending;
  const joined = { kind: "member-join", member: asAlive(member) } as const;
  if (last?.presence === "here") {
    const departed = createDeparture(departedAs, last.member);
    if (presence === "reaped") return [departed, { kind: "member-reap", member: departed.member }];
    const isAddressUnchanged = isSameAddress(last.member.address, member.address);
    if (presence !== "here") {
      return isAddressUnchanged
        ? [createDeparture(presence, last.member)]
        : [departed, joined, createDeparture(presence, member)];
    }
    if (!isAddressUnchanged) return [departed, joined];
    const { member: before } = last;
    return isEquivalent(before, member) ? [] : [{ kind: "member-update", member, before }];
  }
  if (presence === "here") return [joined];
  if (presence === "reaped") return last ? [{ kind: "member-reap", member: last.member }] : [];
  const joinThenDepart = [joined, createDeparture(presence, member)];
  if (last === undefined || (hasJoined && !isEquivalent(last.member, member)))
    return joinThenDepart;
  if (last.presence === presence) return [];
  // A force-leave can change a failed member to left directly. A member that left can only fail
  // after it has rejoined.
  return presence === "left" ? [createDeparture("left", last.member)] : joinThenDepart;
}

/**
 * Returns the member with status alive, for the join event of a member that joined and departed
 * within one window.
 */
function asAlive(member: Member): Member {
  const { status } = member;
  return status === "left" || status === "failed" ? { ...member, status: "alive" } : member;
}

/**
 * Returns true if the two member states look the same to an event handler. The status is ignored,
 * because the event kind conveys it.
 */
function isEquivalent(a: Member, b: Member): boolean {
  return (
    isSameAddress(a.address, b.address) &&
    tagsEqual(a.tags, b.tags) &&
    sameRange(a.protocol, b.protocol) &&
    sameRange(a.delegate, b.delegate)
  );
}

function sameRange(a: VersionRange, b: VersionRange): boolean {
  return a.min === b.min && a.max === b.max && a.current === b.current;
}

/** Formats the log line exactly as Serf does, because scripts match it. */
function formatLogLine({ forced = false, kind, member: { address, name } }: MemberChange): string {
  const isShort = kind === "member-update" || (kind === "member-reap" && !forced);
  const subject = isShort ? name : `${name} ${formatIp(address.ip)}`;
  return `${eventKinds[kind].logged}${forced ? " (forced)" : ""}: ${subject}`;
}
