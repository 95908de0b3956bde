import type { Instant } from "../base/units.js";
import type { KnownMember, MemberRecord } from "./member.js";

/*
 * Isolation check: an extension of SWIM that Serf does not have. It adds nothing to the wire protocol.
 *
 * Problem. A member that receives nothing cannot tell whether its peers have failed or its own network
 * has. In memberlist it suspects them all, declares them dead, and spreads those verdicts when it is
 * reconnected. Healthy members are then suspected throughout the cluster, and load balancers drain them.
 * Lifeguard's local health sees the same silence, but only slows down later probes.
 *
 * Mechanism. Whatever we conclude while we receive nothing stays private:
 *
 * - A suspicion raised in silence is neither gossiped nor included in a push/pull, and it is withdrawn
 *   on the first contact (accusations.ts, push-pull.ts).
 * - No suspicion expires in silence before Lifeguard's maximum timeout. The verdict that follows applies
 *   locally, so the last survivor of a cluster still detects failures, but it is private too.
 * - A probe whose pings were all sent in silence is retried once if contact resumes before its
 *   deadline (prober.ts).
 * - After a long silence we fetch the refutations that we missed, and give each privately dead member
 *   the chance to refute (isolation-recovery.ts).
 *
 * How it can go wrong. Any packet counts as contact, so the check does not cover a partition with several
 * members on each side. A firewall that rejects connections produces refusals, which count as evidence
 * (refusals.ts). A quiet moment in a small cluster can pass for isolation, which delays the detection of
 * a real failure by a probe, or by two probe intervals once the member is suspected.
 *
 * `-disable-isolation-check` (SwimConfig.isolation) turns it off; the silence is then only reported.
 */

/** A silence of this many probe intervals is rare while a peer is reachable, so it suggests isolation. */
export const silentProbeIntervals = 2;

/** A member that we declared dead while isolated. */
export interface PrivateVerdict {
  readonly member: MemberRecord;
  readonly declaredAt: Instant;
  /** The pings sent to the member since contact resumed. */
  attempts: number;
}

/** Tracks when we last received anything, and what we have concluded since. */
export class Isolation {
  #lastContact: Instant = Number.NEGATIVE_INFINITY;
  /** The members that we began to suspect since the last contact, each at most once. */
  #suspects: string[] = [];
  /** By name. The table gains no member during a silence, and each recovery prunes this map. */
  readonly #verdicts = new Map<string, PrivateVerdict>();

  /** Negative infinity before the first contact. */
  get lastContact(): Instant {
    return this.#lastContact;
  }

  /** Returns true if we have received nothing since `instant`. */
  silentSince(instant: Instant): boolean {
    return this.#lastContact < instant;
  }

  /** Returns true if {@link isPrivate} may be true of any member. */
  get hasPrivateState(): boolean {
    return this.#suspects.length > 0 || this.#verdicts.size > 0;
  }

  /** Returns true if the member is suspect or dead only on evidence gathered in isolation. */
  isPrivate(member: KnownMember): boolean {
    if (member.suspicion?.unheard === true) return true;
    const verdict = this.#verdicts.get(member.name);
    return verdict !== undefined && isCurrent(verdict, member);
  }

  noteSuspect(name: string): void {
    this.#suspects.push(name);
  }

  noteVerdict(now: Instant, member: MemberRecord): void {
    this.#verdicts.set(member.name, { member, declaredAt: now, attempts: 0 });
  }

  /** Returns the private verdicts, after dropping those whose member has returned or been purged. */
  privateVerdicts(lookUp: (name: string) => KnownMember | undefined): PrivateVerdict[] {
    for (const [name, verdict] of this.#verdicts) {
      if (!isCurrent(verdict, lookUp(name))) this.#verdicts.delete(name);
    }
    return [...this.#verdicts.values()];
  }

  /** Turns a private verdict into an ordinary one, which push/pull reports. */
  confirmVerdict({ member }: PrivateVerdict): void {
    this.#verdicts.delete(member.name);
  }

  /** Records a contact, and returns the members whose suspicions it withdraws. */
  end(now: Instant): readonly string[] {
    this.#lastContact = now;
    const suspects = this.#suspects;
    if (suspects.length > 0) this.#suspects = [];
    return suspects;
  }
}

function isCurrent(verdict: PrivateVerdict, member: KnownMember | undefined): boolean {
  if (member !== verdict.member) return false;
  return member.state === "dead" && member.changedAt === verdict.declaredAt;
}
