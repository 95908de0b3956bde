import { formatIp, sameAddress } from "../base/address.js";
import { compareByName } from "../base/compare-texts.js";
import type { Member, MemberEventKind, VersionRange } from "../base/member.js";
import { OwnedRecordMap, type RecordMap } from "../base/record-map.js";
import type { Timers } from "../base/timers.js";
import type { Instant, Millis } from "../base/units.js";
import type { SerfBaseContext } from "./base-context.js";
import type { LastTold, Presence } from "./events.js";
import { sameTags } from "./tags.js";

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
}

/** The timeouts that end a coalescing window. */
export interface CoalescePeriods {
  /** Maximum time since the first change. 0 disables coalescing. */
  readonly coalesce: Millis;
  /** Maximum time since the last change. */
  readonly quiescent: Millis;
}

/** The accumulated changes of one member in the current window. */
interface Collected {
  readonly presence: Presence | "reaped";
  /** The member's latest state. */
  readonly member: Member;
  /** Whether the member joined during the window, even if it has since departed. */
  readonly came: boolean;
  /** How the member departed before it rejoined, if it did. */
  readonly went: Exclude<Presence, "here"> | undefined;
}

/**
 * The event kinds in emission order, each with the resulting presence, its counter and its name in
 * Serf's log.
 */
const kinds = {
  "member-join": { presence: "here", counter: "joins", logged: "EventMemberJoin" },
  "member-update": { presence: "here", counter: "updates", logged: "EventMemberUpdate" },
  "member-leave": { presence: "left", counter: "leaves", logged: "EventMemberLeave" },
  "member-failed": { presence: "failed", counter: "failures", logged: "EventMemberFailed" },
  "member-reap": { presence: "reaped", counter: "reaps", logged: "EventMemberReap" },
} as const;

const order = Object.keys(kinds) as readonly MemberEventKind[];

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
 */
export class MemberEvents {
  /** Time at which the first remote member was seen. */
  metOthersAt: Instant | undefined;
  readonly #ctx: SerfBaseContext;
  readonly #window: CoalesceWindow;
  /** The last emitted state of each member. An entry is removed when its reap event is emitted. */
  readonly #told: RecordMap<LastTold>;
  /** Changes in the current window, one entry per member. */
  readonly #seen = new Map<string, Collected>();

  constructor(ctx: SerfBaseContext) {
    this.#ctx = ctx;
    const { coalescePeriod: coalesce, quiescentPeriod: quiescent, stores } = ctx.config;
    this.#told = stores?.told ?? new OwnedRecordMap();
    this.#window = new CoalesceWindow(ctx.timers, { coalesce, quiescent }, () => this.#tellUsers());
  }

  /** Number of tracked entries, both emitted and pending. Used by tests and limit checks. */
  get size(): number {
    return this.#told.size + this.#seen.size;
  }

  handle(now: Instant, change: MemberChange): void {
    for (const step of stepsOf(change)) this.#tell(now, step);
  }

  /** Emits all pending events immediately. */
  flush(now: Instant): void {
    this.#window.close(now);
  }

  #tell(now: Instant, step: MemberChange): void {
    const { config, coordinates, counters, log, noteChange, recorder } = this.#ctx;
    const { kind, member } = step;
    counters[kinds[kind].counter] += 1;
    log.info({}, logLine(step));
    noteChange();
    if (member.name !== config.name) this.metOthersAt ??= now;
    if (kind === "member-reap") coordinates.forget(member.name);
    recorder?.member(kind, member);
    this.#seen.set(member.name, collectedAfter(this.#seen.get(member.name), step));
    this.#window.extend(now);
  }

  /**
   * Emits the net changes of the window. Departures of members that moved come first. After that,
   * joins precede departures, so that a handler's list is never temporarily empty.
   */
  #tellUsers(): void {
    const moving: MemberChange[] = [];
    const others: MemberChange[] = [];
    for (const [name, seen] of this.#seen) {
      const news = newsOf(this.#told.get(name), seen);
      for (const { kind, member } of news) {
        const { presence } = kinds[kind];
        if (presence === "reaped") this.#told.delete(name);
        else this.#told.set(name, { presence, member });
      }
      if (news[1]?.kind === "member-join") moving.push(...news.splice(0, 1));
      others.push(...news);
    }
    this.#seen.clear();
    this.#emitByKind(moving);
    this.#emitByKind(others);
  }

  #emitByKind(changes: readonly MemberChange[]): void {
    for (const kind of order) {
      const ofKind = changes.filter((change) => change.kind === kind);
      if (ofKind.length === 0) continue;
      const members = ofKind.map(({ member }) => member).sort(compareByName);
      if (kind !== "member-update") this.#ctx.emit({ kind, members });
      else this.#ctx.emit({ kind, members, before: formerOf(ofKind) });
    }
  }
}

/**
 * Times a window during which changes are batched. It is used for both member events and user
 * events.
 */
export class CoalesceWindow {
  readonly #timers: Timers;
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

  constructor(timers: Timers, periods: CoalescePeriods, flush: (now: Instant) => void) {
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
function formerOf(updates: readonly MemberChange[]): ReadonlyMap<string, Member> {
  return new Map(updates.flatMap(({ before }) => (before ? [[before.name, before]] : [])));
}

/**
 * Expands a change so that a member always departs before it joins at a new address or is reaped.
 */
function stepsOf(change: MemberChange): readonly MemberChange[] {
  const { before, kind, member } = change;
  if (kind === "member-update" && before && !sameAddress(before.address, member.address)) {
    const how = before.status === "leaving" ? "left" : "failed";
    return [departure(how, before), { kind: "member-join", member }];
  }
  if (kind === "member-reap" && member.status !== "left" && member.status !== "failed") {
    const left = departure("left", member);
    return [left, { ...change, member: left.member }];
  }
  return [change];
}

function departure(how: "left" | "failed", member: Member): MemberChange {
  const kind = how === "left" ? "member-leave" : "member-failed";
  return { kind, member: { ...member, status: how } };
}

function collectedAfter(before: Collected | undefined, { kind, member }: MemberChange): Collected {
  const { presence } = kinds[kind];
  const came = kind === "member-join" || before?.came === true;
  const isGone = presence === "left" || presence === "failed";
  return { presence, member, came, went: isGone && !came ? presence : before?.went };
}

/**
 * Returns the events that take consumers from the `last` emitted state to the `pending` one, in
 * order.
 */
function newsOf(known: LastTold | undefined, seen: Collected): MemberChange[] {
  const { came, member, presence, went = "failed" } = seen;
  const joined = { kind: "member-join", member: asHere(member) } as const;
  if (known?.presence === "here") {
    const gone = departure(went, known.member);
    if (presence === "reaped") return [gone, { kind: "member-reap", member: gone.member }];
    const isThere = sameAddress(known.member.address, member.address);
    if (presence !== "here") {
      return isThere
        ? [departure(presence, known.member)]
        : [gone, joined, departure(presence, member)];
    }
    if (!isThere) return [gone, joined];
    const { member: before } = known;
    return looksSame(before, member) ? [] : [{ kind: "member-update", member, before }];
  }
  if (presence === "here") return [joined];
  if (presence === "reaped") return known ? [{ kind: "member-reap", member: known.member }] : [];
  const cameAndWent = [joined, departure(presence, member)];
  if (known === undefined || (came && !looksSame(known.member, member))) return cameAndWent;
  if (known.presence === presence) return [];
  // A failed member can become left through a force-leave. A left member can only fail after
  // rejoining.
  return presence === "left" ? [departure("left", known.member)] : cameAndWent;
}

/**
 * Returns the member with status alive, for the join event of a member that joined and departed
 * within one window.
 */
function asHere(member: Member): Member {
  const { status } = member;
  return status === "left" || status === "failed" ? { ...member, status: "alive" } : member;
}

/**
 * Returns true if a handler could not tell the two apart. The status is ignored, because the event
 * kind conveys it.
 */
function looksSame(one: Member, other: Member): boolean {
  return (
    sameAddress(one.address, other.address) &&
    sameTags(one.tags, other.tags) &&
    sameRange(one.protocol, other.protocol) &&
    sameRange(one.delegate, other.delegate)
  );
}

function sameRange(one: VersionRange, other: VersionRange): boolean {
  return one.min === other.min && one.max === other.max && one.current === other.current;
}

/** Formats the log line exactly as Serf does, because scripts match it. */
function logLine({ forced = false, kind, member: { address, name } }: MemberChange): string {
  const isShort = kind === "member-update" || (kind === "member-reap" && !forced);
  const who = isShort ? name : `${name} ${formatIp(address.ip)}`;
  return `${kinds[kind].logged}${forced ? " (forced)" : ""}: ${who}`;
}
