import { formatIp, isSameAddress } from "../base/cluster/address.ts";
import type { Member, MemberEventKind, VersionRange } from "../base/cluster/member.ts";
import { groupBy } from "../base/collections.ts";
import type { Instant } from "../base/units.ts";
import type { DepartureCause } from "../swim/host.ts";
import type { EmittedMemberState, EmittedMemberStatus } from "./events.ts";
import { tagsEqual } from "./tags.ts";

/* The rules that reduce the membership changes of one coalescing window to ordered events. */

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

/** The accumulated changes of one member in the current window. */
export interface PendingChange {
  readonly presence: EmittedMemberStatus | "reaped";
  /** The member's latest state. */
  readonly member: Member;
  /** The sequence number of the latest change. */
  readonly seq: number;
  /** The sequence number of the latest join in the window, even if the member has since departed. */
  readonly joinSeq: number | undefined;
  /** The sequence number of the first departure in the window. */
  readonly firstDepartureSeq: number | undefined;
  /** The sequence number of the first departure since the latest join. */
  readonly departureSeq: number | undefined;
  /** How the member departed before it rejoined, if it did. */
  readonly departedAs: Exclude<EmittedMemberStatus, "here"> | undefined;
  /**
   * Set if the latest change is a failure that may still be refuted. It is emitted only at the end
   * of a window, and not before this time.
   */
  readonly withheldUntil: Instant | undefined;
}

/** A member's pending change, and the state that consumers last saw. */
export interface MemberTransition {
  readonly last: EmittedMemberState | undefined;
  readonly pending: PendingChange;
}

/** A net change, and the sequence number of the change that it stands for. */
interface SequencedChange extends MemberChange {
  readonly seq: number;
}

/**
 * The event kinds in emission order, each with the resulting presence, its counter and its name in
 * Serf's log.
 */
export const eventKinds = {
  "member-join": { presence: "here", counter: "joins", logged: "EventMemberJoin" },
  "member-update": { presence: "here", counter: "updates", logged: "EventMemberUpdate" },
  "member-leave": { presence: "left", counter: "leaves", logged: "EventMemberLeave" },
  "member-failed": { presence: "failed", counter: "failures", logged: "EventMemberFailed" },
  "member-reap": { presence: "reaped", counter: "reaps", logged: "EventMemberReap" },
} as const;

/**
 * Expands a change so that a member always departs before it joins at a new address or is reaped.
 */
export function expandChange(change: MemberChange): readonly MemberChange[] {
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

export function mergeChange(
  before: PendingChange | undefined,
  { kind, member }: MemberChange,
  seq: number,
  withheldUntil: Instant | undefined,
): PendingChange {
  const { presence } = eventKinds[kind];
  const joinSeq = kind === "member-join" ? seq : before?.joinSeq;
  const hasDeparted = presence === "left" || presence === "failed";
  return {
    presence,
    member,
    seq,
    joinSeq,
    firstDepartureSeq: before?.firstDepartureSeq ?? (hasDeparted ? seq : undefined),
    departureSeq: presence === "here" ? undefined : (before?.departureSeq ?? seq),
    departedAs: hasDeparted && joinSeq === undefined ? presence : before?.departedAs,
    withheldUntil,
  };
}

/**
 * Returns the net changes in rounds, each of which is emitted in the order of {@link eventKinds}.
 * Joins thus precede departures, so that a handler's list is never temporarily empty. However,
 * handlers identify a member by its name or its IP, so a departure moves to an earlier round than a
 * later join that shares either.
 */
export function planEventRounds(transitions: readonly MemberTransition[]): MemberChange[][] {
  const changes = diffTransitions(transitions);
  const joinCount = changes.filter(({ kind }) => kind === "member-join").length;
  if (joinCount === 0 || joinCount === changes.length) return [changes];
  // Rounds are counted from the end. For each name and IP, the map holds the latest round that an
  // earlier departure, and any other earlier change, may be in.
  const limits = new Map<string, Record<"departure" | "other", number>>();
  const rounds: MemberChange[][] = [];
  for (const change of changes.sort((a, b) => b.seq - a.seq)) {
    const { kind, member } = change;
    const keys = [`name ${member.name}`, formatIp(member.address.ip)];
    const getLimit = (type: "departure" | "other"): number =>
      Math.max(...keys.map((key) => limits.get(key)?.[type] ?? 0));
    const round = getLimit(eventKinds[kind].presence === "here" ? "other" : "departure");
    const departure = Math.max(getLimit("departure"), kind === "member-join" ? round + 1 : round);
    for (const key of keys) limits.set(key, { departure, other: round });
    rounds[round] ??= [];
    rounds[round].push(change);
  }
  return rounds.reverse();
}

/** Returns the withheld failures that were followed by the join of another member at the same IP. */
export function findOvertakenFailures(
  transitions: readonly MemberTransition[],
): MemberTransition[] {
  const withheld = transitions.filter(({ pending }) => pending.withheldUntil !== undefined);
  if (withheld.length === 0) return [];
  const joins = groupByIp(transitions.filter(({ pending }) => pending.joinSeq !== undefined));
  return withheld.filter(({ last, pending }) =>
    [pending.member, last?.member ?? pending.member]
      .flatMap(({ address }) => joins.get(formatIp(address.ip)) ?? [])
      .some(
        (other) => other !== pending && (other.joinSeq ?? 0) > (pending.firstDepartureSeq ?? 0),
      ),
  );
}

function groupByIp(transitions: readonly MemberTransition[]): Map<string, PendingChange[]> {
  const changes = transitions.map(({ pending }) => pending);
  return groupBy(changes, ({ member }) => formatIp(member.address.ip));
}

/**
 * Returns the net changes of all members. A member's departure and return normally cancel out. They
 * do not if another member gave up the address in between, because handlers would drop the address.
 * A member that was already running on another port merely shares the host.
 */
function diffTransitions(transitions: readonly MemberTransition[]): SequencedChange[] {
  const departed = groupByIp(transitions.filter(({ pending }) => pending.presence !== "here"));
  const wasDisplaced = ({ joinSeq, member: { address } }: PendingChange): boolean =>
    joinSeq !== undefined &&
    departed.size > 0 &&
    (departed.get(formatIp(address.ip)) ?? []).some(
      (other) =>
        (other.departureSeq ?? other.seq) < joinSeq &&
        (other.joinSeq !== undefined || isSameAddress(other.member.address, address)),
    );
  return transitions.flatMap((each) => diffEvents(each, wasDisplaced(each.pending)));
}

/** Returns the events that take consumers from the last emitted state to the pending one. */
function diffEvents({ last, pending }: MemberTransition, wasDisplaced: boolean): SequencedChange[] {
  const { joinSeq, member, presence, seq, departedAs = "failed" } = pending;
  const { departureSeq = seq, firstDepartureSeq = 0 } = pending;
  const joined = { kind: "member-join", member: asAlive(member), seq: joinSeq ?? seq } as const;
  const depart = (status: "left" | "failed", state: Member, at: number): SequencedChange => ({
    ...createDeparture(status, state),
    seq: at,
  });
  if (last?.presence === "here") {
    const departed = depart(departedAs, last.member, firstDepartureSeq);
    if (presence === "reaped")
      return [departed, { kind: "member-reap", member: departed.member, seq }];
    const isAddressUnchanged = isSameAddress(last.member.address, member.address);
    if (presence !== "here") {
      return isAddressUnchanged
        ? [depart(presence, last.member, firstDepartureSeq)]
        : [departed, joined, depart(presence, member, departureSeq)];
    }
    if (!isAddressUnchanged || wasDisplaced) return [departed, joined];
    const { member: before } = last;
    return isEquivalent(before, member) ? [] : [{ kind: "member-update", member, before, seq }];
  }
  if (presence === "here") return [joined];
  if (presence === "reaped") return last ? [{ kind: "member-reap", member: last.member, seq }] : [];
  const joinThenDepart = [joined, depart(presence, member, departureSeq)];
  if (last === undefined || (joinSeq !== undefined && !isEquivalent(last.member, member)))
    return joinThenDepart;
  if (last.presence === presence) return [];
  // A force-leave can change a failed member to left directly. A member that left can only fail
  // after it has rejoined.
  return presence === "left" ? [depart("left", last.member, departureSeq)] : joinThenDepart;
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
