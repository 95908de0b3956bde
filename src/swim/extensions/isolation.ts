import type { Instant } from "../../base/units.ts";
import type { MemberRecord, ReadonlyMemberRecord } from "../members/member.ts";

/*
 * Isolation check: an extension of SWIM that Serf does not have. It adds nothing to the wire
 * protocol.
 *
 * Problem. A node that receives nothing cannot tell whether its peers or its own network have
 * failed. In memberlist it suspects them all, declares them dead, and gossips those verdicts when
 * it reconnects. Healthy members are then suspected throughout the cluster, and load balancers
 * drain them. Lifeguard's local health reacts to the same symptoms, but only slows down later
 * probes.
 *
 * Mechanism. Conclusions reached while no packets arrive stay private:
 *
 * - A suspicion raised while isolated is neither gossiped nor included in a push/pull, and it is
 *   withdrawn on the first contact (suspect-dead.ts, push-pull.ts).
 * - While isolated, no suspicion expires before Lifeguard's maximum timeout. The resulting verdict
 *   applies locally, so the last survivor of a cluster still detects failures, but it is private
 *   too.
 * - A probe whose pings were all sent while isolated is retried once if contact resumes before its
 *   deadline (prober.ts).
 * - After a long isolation we fetch the refutations that we missed, and give each privately dead
 *   member a chance to refute (isolation-recovery.ts).
 * - Until then our list may show members as alive that have died, so push/pulls leave the alive
 *   members out, unless the peer may know no members yet (push-pull.ts).
 *
 * How it can go wrong. A message from any other member counts as contact (peer-contact.ts), so the
 * check does not cover a partition with several members on each side. A quiet moment in a small
 * cluster can be mistaken for isolation, which delays the detection of a real failure by one probe,
 * or by two probe intervals once the member is suspected.
 *
 * `-disable-isolation-check` (SwimConfig.isolation) turns the check off. Isolation is then only
 * reported.
 */

/**
 * Number of probe intervals without any packet after which the node assumes that it is isolated.
 * Such a gap is rare while any peer is reachable.
 */
export const isolationThresholdIntervals = 2;

/**
 * A member that was declared dead while the local node was isolated. The failure is not gossiped to
 * peers until it has been confirmed.
 */
export interface UnconfirmedFailure {
  readonly member: MemberRecord;
  readonly declaredAt: Instant;
  /** Number of pings sent to the member since contact resumed. */
  attempts: number;
}

/**
 * Tracks the time of the last contact with any peer, and the suspicions and verdicts reached since
 * then.
 */
export class IsolationTracker {
  /** Until this time, the member list may still lack the changes from the last isolation. */
  staleUntil: Instant = Number.NEGATIVE_INFINITY;
  #lastContact: Instant = Number.NEGATIVE_INFINITY;
  /** Names of the members that became suspect since the last contact, without duplicates. */
  #suspects: string[] = [];
  /**
   * Verdicts reached while isolated, by member name. The map is bounded by the member table, which
   * does not grow during an isolation, and each recovery prunes it.
   */
  readonly #verdicts = new Map<string, UnconfirmedFailure>();

  /** Time of the last contact with any peer, or negative infinity if there has been none. */
  get lastContact(): Instant {
    return this.#lastContact;
  }

  /** Returns true if we have received nothing since `instant`. */
  isSilentSince(instant: Instant): boolean {
    return this.#lastContact < instant;
  }

  /** Whether any member may have a private suspicion or verdict (see {@link isPrivate}). */
  get hasPrivateState(): boolean {
    return this.#suspects.length > 0 || this.#verdicts.size > 0;
  }

  /** Returns true if the member is suspect or dead only on evidence gathered in isolation. */
  isPrivate(member: ReadonlyMemberRecord): boolean {
    if (member.suspicion?.whileIsolated === true) return true;
    const verdict = this.#verdicts.get(member.name);
    return verdict !== undefined && isCurrent(verdict, member);
  }

  addPrivateSuspect(name: string): void {
    this.#suspects.push(name);
  }

  addPrivateVerdict(now: Instant, member: MemberRecord): void {
    this.#verdicts.set(member.name, { member, declaredAt: now, attempts: 0 });
  }

  /** Returns the private verdicts, after dropping those whose member has returned or been purged. */
  getPrivateVerdicts(
    lookup: (name: string) => ReadonlyMemberRecord | undefined,
  ): UnconfirmedFailure[] {
    for (const [name, verdict] of this.#verdicts) {
      if (!isCurrent(verdict, lookup(name))) this.#verdicts.delete(name);
    }
    return [...this.#verdicts.values()];
  }

  /**
   * Marks a verdict reached in isolation as confirmed, so that push/pulls report the member as
   * dead.
   */
  confirmVerdict({ member }: UnconfirmedFailure): void {
    this.#verdicts.delete(member.name);
  }

  /**
   * Records that a peer was heard from. Returns the names of the members that were suspected during
   * the isolation, whose suspicions the caller must withdraw.
   */
  recordContact(now: Instant): readonly string[] {
    this.#lastContact = now;
    const suspects = this.#suspects;
    if (suspects.length > 0) this.#suspects = [];
    return suspects;
  }
}

function isCurrent(verdict: UnconfirmedFailure, member: ReadonlyMemberRecord | undefined): boolean {
  if (member !== verdict.member) return false;
  return member.state === "dead" && member.changedAt === verdict.declaredAt;
}
