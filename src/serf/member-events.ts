import { formatIp, sameAddress } from "../base/address.js";
import { byName } from "../base/compare-texts.js";
import type { Member, MemberEventKind, VersionRange } from "../base/member.js";
import { OwnedRecordMap, type RecordMap } from "../base/record-map.js";
import type { Timers } from "../base/timers.js";
import type { Instant, Millis } from "../base/units.js";
import type { SerfBaseContext } from "./base-context.js";
import type { LastTold, Presence } from "./events.js";
import { sameTags } from "./tags.js";

/** What became of a member, as {@link Membership} sees it. */
export interface MemberChange {
  readonly kind: MemberEventKind;
  readonly member: Member;
  /** The member until now; for updates. */
  readonly before?: Member;
  /** An operator or another member said so; SWIM did not see it. */
  readonly forced?: boolean;
}

/** Until when changes are collected. */
export interface CoalescePeriods {
  /** At most so long after the first; 0 collects nothing. */
  readonly coalesce: Millis;
  /** At most so long after the last. */
  readonly quiescent: Millis;
}

/** What happened to one member in the open window. */
interface Collected {
  readonly presence: Presence | "reaped";
  /** With its newest data. */
  readonly member: Member;
  /** True if it joined, even if it has gone since. */
  readonly came: boolean;
  /** How it went before it came. */
  readonly went: Exclude<Presence, "here"> | undefined;
}

/**
 * The kinds of change in the order in which they are told: where each leaves the member, how it is counted, and
 * what Serf calls it in the log.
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
 * Decides what is told of members: whether a change is a join or an update, who hears of it, and in which
 * order.
 *
 * Between two joins of a name there is always a leave or a failure, and it has the address, port and tags
 * that were told of the member before. So a member that returns at another address has failed (or left)
 * there and joins here, even if it was not missed. An update is about a member that stays where it is.
 * A script that adds at a join and removes at a leave or failure thus has the right list. The log, the
 * counters and the snapshot hear of each change as it happens. Users hear at the end of a window, and only
 * of what has changed by then.
 *
 * Serf tells users the last thing that happened to each member in a window, unless the last thing told was
 * of the same kind. That loses a return at another address and the join of a member that sets a tag soon
 * after, repeats updates, and keeps every name for ever. Here what was told is
 * compared with what is ({@link newsOf}).
 */
export class MemberEvents {
  /** When we first heard of another member. */
  metOthersAt: Instant | undefined;
  readonly #ctx: SerfBaseContext;
  readonly #window: CoalesceWindow;
  /** What was told of each member; one that was told to be forgotten is not in it. */
  readonly #told: RecordMap<LastTold>;
  /** At most one for each member; emptied with every window. */
  readonly #seen = new Map<string, Collected>();

  constructor(ctx: SerfBaseContext) {
    this.#ctx = ctx;
    const { coalescePeriod: coalesce, quiescentPeriod: quiescent, stores } = ctx.config;
    this.#told = stores?.told ?? new OwnedRecordMap();
    this.#window = new CoalesceWindow(ctx.timers, { coalesce, quiescent }, () => this.#tellUsers());
  }

  /** Names of which something was told or is to be told; for tests and limits. */
  get size(): number {
    return this.#told.size + this.#seen.size;
  }

  handle(now: Instant, change: MemberChange): void {
    for (const step of stepsOf(change)) this.#tell(now, step);
  }

  /** Tells users at once what was collected. */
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
   * Members that moved go first. Then joins are told before losses, so that a handler's list does not get empty
   * in between.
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
      const members = ofKind.map(({ member }) => member).sort(byName);
      if (kind !== "member-update") this.#ctx.emit({ kind, members });
      else this.#ctx.emit({ kind, members, before: formerOf(ofKind) });
    }
  }
}

/** The window in which changes are collected, so that many of them make one event; user events have one too. */
export class CoalesceWindow {
  readonly #timers: Timers;
  readonly #periods: CoalescePeriods;
  readonly #flush: (now: Instant) => void;
  /** The end of the open window; undefined if nothing was collected. */
  #endsAt: Instant | undefined;
  #quietAt: Instant = 0;
  /** One timer waits at a time; it looks again when it finds that it came too early. */
  #armed = false;

  constructor(timers: Timers, periods: CoalescePeriods, flush: (now: Instant) => void) {
    this.#timers = timers;
    this.#periods = periods;
    this.#flush = flush;
  }

  /** Something was collected. */
  extend(now: Instant): void {
    this.#endsAt ??= now + this.#periods.coalesce;
    this.#quietAt = now + this.#periods.quiescent;
    if (this.#periods.coalesce === 0) this.close(now);
    else if (!this.#armed) this.#arm(this.#endsAt);
  }

  /** Tells what was collected without waiting any longer. */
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

/** The members of updates as users know them, by name. */
function formerOf(updates: readonly MemberChange[]): ReadonlyMap<string, Member> {
  return new Map(updates.flatMap(({ before }) => (before ? [[before.name, before]] : [])));
}

/** The steps in which a change is told: a member is gone before it joins elsewhere, and before it is forgotten. */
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

/** What to tell users, in order, so that they know what was seen. `known`: the last that they were told. */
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
  // An operator may say of a failed member that it left; the other way round it was here again.
  return presence === "left" ? [departure("left", known.member)] : cameAndWent;
}

/** A member that joined and went within one window is told to join as if it were still here. */
function asHere(member: Member): Member {
  const { status } = member;
  return status === "left" || status === "failed" ? { ...member, status: "alive" } : member;
}

/** True if both look the same to a handler. The status is not compared: the events are about it. */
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

/** As Serf logs it, for which scripts look. */
function logLine({ forced = false, kind, member: { address, name } }: MemberChange): string {
  const isShort = kind === "member-update" || (kind === "member-reap" && !forced);
  const who = isShort ? name : `${name} ${formatIp(address.ip)}`;
  return `${kinds[kind].logged}${forced ? " (forced)" : ""}: ${who}`;
}
